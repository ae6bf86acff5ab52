//! Where the time of a failover goes, by the spans that its members have exported over OTLP.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use hustings::types::nanos;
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

use crate::processes::{Failure, Said, Trial, percentile, spread};

/// Longer than the exporter's delay: what was told is here by then.
pub(crate) const EXPORTED_WITHIN: Duration = Duration::from_millis(600);

const WON: &str = "raft.election.won";
/// The phases around an election.
const AROUND: [&str; 3] = ["raft.detect", "raft.transfer", "raft.lease_wait"];

/// Takes spans, for as long as it is not dropped.
#[derive(Debug)]
pub struct Collector {
    /// Where.
    pub endpoint: String,
    spans: Arc<Mutex<Vec<Span>>>,
    _runtime: Runtime,
}

impl Collector {
    /// Listens on a free port.
    ///
    /// # Errors
    /// There is none, or no thread.
    pub fn start() -> Result<Collector, Failure> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let _entered = runtime.enter();
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
        let (endpoint, spans) = (format!("http://{}", incoming.local_addr()?), Arc::default());
        let service = TraceServiceServer::new(Receiver(Arc::clone(&spans)));
        runtime.spawn(Server::builder().serve_with_incoming(service, incoming));
        Ok(Collector { endpoint, spans, _runtime: runtime })
    }

    /// Prints how much of the time from the signal until *exclusive* lies in each phase, and in any.
    ///
    /// # Errors
    /// None of these elections has arrived.
    pub fn print_phases(&self, how: &str, trials: &[Trial]) -> Result<(), Failure> {
        std::thread::sleep(EXPORTED_WITHIN);
        let spans = self.spans.lock().unwrap_or_else(PoisonError::into_inner);
        let failovers: Vec<_> = trials.iter().filter_map(|it| Failover::of(it, &spans)).collect();
        let mut phases = BTreeMap::<&str, Vec<&Range<u64>>>::new();
        for (name, during) in failovers.iter().flat_map(|failover| &failover.phases) {
            phases.entry(name).or_default().push(during);
        }
        let mut phases: Vec<_> = phases.into_iter().collect();
        phases.sort_by_key(|(_, all)| percentile(all.iter().map(|during| during.start), 50));
        println!("\n| {how}: span | ms, p50 / p99 | times, in {} failovers |", failovers.len());
        println!("|---|---|---|");
        for (name, all) in phases {
            let lengths = all.iter().map(|during| Duration::from_nanos(during.end - during.start));
            println!("| `{name}` | {} | {} |", spread(lengths), all.len());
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
    /// As far as they lie within that, by their begin.
    phases: Vec<(&'a str, Range<u64>)>,
    /// Spans and bytes of the election's trace.
    size: (usize, usize),
}

impl Failover<'_> {
    fn of<'a>(trial: &Trial, spans: &'a [Span]) -> Option<Failover<'a>> {
        let signal = nanos(trial.began.wall.duration_since(SystemTime::UNIX_EPOCH).ok()?);
        let length = nanos(trial.until(Said::IsExclusive)?);
        let within = |time: u64| time.saturating_sub(signal).min(length);
        let during =
            |span: &Span| within(span.start_time_unix_nano)..within(span.end_time_unix_nano);
        let meanwhile = || spans.iter().filter(|span| !during(span).is_empty());
        let won = meanwhile().find(|span| span.name == WON)?;
        let is_phase = |span: &&Span| {
            span.parent_span_id == won.span_id || AROUND.iter().any(|it| span.name.starts_with(it))
        };
        let mut phases: Vec<_> =
            meanwhile().filter(is_phase).map(|it| (&*it.name, during(it))).collect();
        phases.sort_by_key(|(_, during)| during.start);
        let trace = || spans.iter().filter(|span| span.trace_id == won.trace_id);
        Some(Failover {
            length,
            phases,
            size: (trace().count(), trace().map(Span::encoded_len).sum()),
        })
    }

    /// How much of it lies in any phase, of 10,000.
    fn covered(&self) -> u64 {
        let (mut covered, mut end) = (0, 0);
        for (_, during) in &self.phases {
            covered += during.end.saturating_sub(during.start.max(end));
            end = end.max(during.end);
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
