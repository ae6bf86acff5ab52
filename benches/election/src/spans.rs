//! Breaks the time of a failover down into phases, from the spans that the members export.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use hustings::internal::nanos;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

use crate::processes::{Failure, Report, Trial, format_percentiles, percentile};

/// The wait for finished spans to arrive. It is longer than the exporter's batch delay.
pub(crate) const EXPORTED_WITHIN: Duration = Duration::from_millis(600);

const WON: &str = "raft.election.won";
/// Name prefixes of the phases before and after the election's own span.
const OUTER_PHASES: [&str; 3] = ["raft.detect", "raft.transfer", "raft.lease_wait"];

/// An OTLP/gRPC server that keeps spans in memory. It stops when dropped.
#[derive(Debug)]
pub struct Collector {
    /// The server's URL.
    pub endpoint: String,
    spans: Arc<Mutex<Vec<Span>>>,
    _runtime: Runtime,
}

impl Collector {
    /// Listens on a free port.
    ///
    /// # Errors
    /// The port cannot be bound, or the runtime cannot start.
    pub fn start() -> Result<Collector, Failure> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let _entered = runtime.enter();
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
        let endpoint = format!("http://{}", incoming.local_addr()?);
        let spans = Arc::default();
        let service = TraceServiceServer::new(Receiver(Arc::clone(&spans)))
            .accept_compressed(tonic::codec::CompressionEncoding::Gzip);
        runtime.spawn(Server::builder().serve_with_incoming(service, incoming));
        Ok(Collector { endpoint, spans, _runtime: runtime })
    }

    /// Prints each phase's duration, and the share of the failover that the phases cover. A
    /// failover lasts from the signal until the new leader is exclusive. With `elected` a trial
    /// can end before that, and its failover then lasts until the work starts.
    ///
    /// # Errors
    /// None of these elections has arrived.
    pub fn print_phases(&self, fault_name: &str, trials: &[Trial]) -> Result<(), Failure> {
        std::thread::sleep(EXPORTED_WITHIN);
        let spans = self.spans.lock().unwrap_or_else(PoisonError::into_inner);
        let failovers: Vec<_> = trials.iter().filter_map(|it| Failover::of(it, &spans)).collect();

        let mut phases = BTreeMap::<&str, Vec<&Range<u64>>>::new();
        for (name, interval) in failovers.iter().flat_map(|failover| &failover.phases) {
            phases.entry(name).or_default().push(interval);
        }
        let mut phases: Vec<_> = phases.into_iter().collect();
        phases.sort_by_key(|(_, intervals)| {
            percentile(intervals.iter().map(|interval| interval.start), 50)
        });

        println!(
            "\n| {fault_name}: span | ms, p50 / p99 | times, in {} failovers |",
            failovers.len()
        );
        println!("|---|---|---|");
        for (name, intervals) in phases {
            let lengths = intervals
                .iter()
                .map(|interval| Duration::from_nanos(interval.end - interval.start));
            println!("| `{name}` | {} | {} |", format_percentiles(lengths), intervals.len());
        }

        let size = percentile(failovers.iter().map(|failover| failover.size), 50);
        let (count, bytes) = size.ok_or("no election was exported")?;
        let [least, median] = [0, 50].map(|percent| {
            percentile(failovers.iter().map(Failover::covered), percent).unwrap_or(0) as f64 / 100.0
        });
        println!("\nThey cover {median} % of a failover at the median, {least} % at the least.");
        println!("Its election has {count} spans of {bytes} bytes together.");
        Ok(())
    }
}

/// The spans of a trial. Times are nanoseconds after its signal.
struct Failover<'a> {
    length: u64,
    /// Each phase's name and interval, clipped to the failover and sorted by start.
    phases: Vec<(&'a str, Range<u64>)>,
    /// Spans and bytes of the election's trace.
    size: (usize, usize),
}

impl Failover<'_> {
    fn of<'a>(trial: &Trial, spans: &'a [Span]) -> Option<Failover<'a>> {
        let signal = nanos(trial.began.wall.duration_since(SystemTime::UNIX_EPOCH).ok()?);
        let end = trial.until(Report::IsExclusive).or_else(|| trial.until(Report::Wrote));
        let length = nanos(end?);
        let offset = |time: u64| time.saturating_sub(signal).min(length);
        let interval =
            |span: &Span| offset(span.start_time_unix_nano)..offset(span.end_time_unix_nano);
        let overlapping = || spans.iter().filter(|span| !interval(span).is_empty());

        let won = overlapping().find(|span| span.name == WON)?;
        let is_phase = |span: &&Span| {
            span.parent_span_id == won.span_id
                || OUTER_PHASES.iter().any(|it| span.name.starts_with(it))
        };
        let mut phases: Vec<_> =
            overlapping().filter(is_phase).map(|it| (&*it.name, interval(it))).collect();
        phases.sort_by_key(|(_, interval)| interval.start);

        let trace = || spans.iter().filter(|span| span.trace_id == won.trace_id);
        Some(Failover {
            length,
            phases,
            size: (trace().count(), trace().map(Span::encoded_len).sum()),
        })
    }

    /// Returns the share of the failover that lies in at least one phase, in units of 0.01 %.
    fn covered(&self) -> u64 {
        let mut covered = 0;
        let mut end = 0;
        for (_, interval) in &self.phases {
            covered += interval.end.saturating_sub(interval.start.max(end));
            end = end.max(interval.end);
        }
        covered * 10_000 / self.length
    }
}

struct Receiver(Arc<Mutex<Vec<Span>>>);

#[tonic::async_trait]
impl TraceService for Receiver {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let scopes = request.into_inner().resource_spans.into_iter().flat_map(|it| it.scope_spans);
        let mut spans = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        spans.extend(scopes.flat_map(|scope| scope.spans));
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}
