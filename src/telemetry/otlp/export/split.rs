//! Splits a large export of metrics into requests that a gRPC server accepts.

use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest as Request;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{Metric, ScopeMetrics};
use prost::Message as _;

/// The 4 MiB that gRPC servers accept by default.
const REQUEST_BYTES_MAX: usize = 4 << 20;

/// Halves the request until each part fits. The parts keep the order of the data points.
pub(super) fn split(request: Request) -> Vec<Request> {
    if request.encoded_len() <= REQUEST_BYTES_MAX {
        return vec![request];
    }

    let mut first = request;
    match take_second_half(&mut first) {
        Some(second) => [first, second].into_iter().flat_map(split).collect(),
        None => vec![first],
    }
}

/// Halves the scopes, or else the only scope's metrics, or else the only metric's data points.
fn take_second_half(request: &mut Request) -> Option<Request> {
    // A provider has one resource.
    let resource = request.resource_metrics.first_mut()?;
    let mut scopes = std::mem::take(&mut resource.scope_metrics);
    let mut second = resource.clone();

    let half = match &mut scopes[..] {
        [scope] => halve_scope(scope).map(|half| vec![half]),
        _ => halve(&mut scopes),
    };
    resource.scope_metrics = scopes;
    second.scope_metrics = half?;
    Some(Request { resource_metrics: vec![second] })
}

fn halve_scope(scope: &mut ScopeMetrics) -> Option<ScopeMetrics> {
    let metrics = match &mut scope.metrics[..] {
        [metric] => vec![halve_metric(metric)?],
        _ => halve(&mut scope.metrics)?,
    };
    Some(ScopeMetrics { scope: scope.scope.clone(), metrics, schema_url: scope.schema_url.clone() })
}

fn halve_metric(metric: &mut Metric) -> Option<Metric> {
    let mut second = metric.clone();
    match (metric.data.as_mut()?, second.data.as_mut()?) {
        (Data::Gauge(a), Data::Gauge(b)) => b.data_points = halve(&mut a.data_points)?,
        (Data::Sum(a), Data::Sum(b)) => b.data_points = halve(&mut a.data_points)?,
        (Data::Histogram(a), Data::Histogram(b)) => b.data_points = halve(&mut a.data_points)?,
        // No instrument of the built-in providers has another type.
        _ => return None,
    }
    Some(second)
}

/// Removes and returns the second half, unless a half would be empty.
fn halve<T>(items: &mut Vec<T>) -> Option<Vec<T>> {
    (items.len() > 1).then(|| items.split_off(items.len() / 2))
}
