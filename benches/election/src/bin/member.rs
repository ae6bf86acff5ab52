//! The hustings member that the failover benchmark starts as a process.
//!
//! `member NAME FOLDER PEER=ADDRESS,.. [SETTING[=NUMBER]..]`: the settings are those of
//! [`hustings_benches::systems::Hustings`].
//!
//! It prints a line `TIME GROUP KIND NUMBER` for each event, with the machine's monotonic time.
//! Printing is delayed, so that neither it nor the reader takes CPU time from an election.
//!
//! A member's name on standard input transfers all groups to that member. The process exits when
//! standard input closes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use hustings::clock;
use hustings::config::Timing;
use hustings::elector::{BoxError, Elector, ElectorBuilder, Leadership, StartWhen};
use hustings::event::{Event, EventKind, Role};
use hustings::internal::nanos;
use hustings::record::HardState;
use hustings::storage::FileStorage;
use hustings::storage::{Storage, StorageError};
use hustings::transport::grpc::Tls;
use hustings::types::{GroupId, NodeId, Time};
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::trace::Sampler;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

const CLUSTER: &str = "benches";
const PRINT_DELAY: Duration = Duration::from_millis(100);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, dir, peers, settings @ ..] = &arguments[..] else {
        return Err("usage: member NAME FOLDER PEER=ADDRESS,.. [SETTING[=NUMBER]..]".into());
    };

    let dir = Path::new(dir);
    let reporter = Reporter::start();
    let mut builder = builder(name, dir, peers, &reporter)?;
    let mut groups: usize = 1;
    // These two only need to stay alive until the process exits.
    let mut _ballast = Vec::new();
    let mut _exporter = None;
    for setting in settings {
        let (key, value) = setting.split_once('=').unwrap_or((setting, ""));
        let milliseconds = || value.parse().map(Duration::from_millis);
        match key {
            "groups" => groups = value.parse()?,
            "resident" => {
                _ballast = std::hint::black_box(vec![1_u8; value.parse::<usize>()? << 20])
            }
            "heartbeat" => builder = builder.timing(Timing::of(milliseconds()?)),
            "fastest" => builder = builder.fastest_heartbeat(milliseconds()?),
            "tolerate" => builder = builder.tolerate_pauses(milliseconds()?),
            "elected" => builder = builder.start_when(StartWhen::Elected),
            "journal" => builder = builder.journal(Path::new(value).join(format!("{name}.jsonl"))),
            "refused" => builder = builder.trust_connection_refused(),
            "tls" => builder = builder.tls(Tls::from_directory(dir.join("tls").join(name))?),
            "off" => builder = builder.without_telemetry(),
            "traced" if value == "own" => {
                let exporter = SpanExporter::builder().with_tonic().build()?;
                let provider = hustings::telemetry::tracer_provider(exporter, Sampler::AlwaysOn);
                opentelemetry::global::set_tracer_provider(provider.build());
            }
            "traced" if value.is_empty() => {
                let exporter = _exporter.insert(hustings::telemetry::init("member")?);
                builder = builder.telemetry(exporter.spans_for(CLUSTER, name).build());
            }
            _ => return Err(format!("{setting:?} is no setting").into()),
        }
    }

    // The benchmarks measure the timing without a tolerance, unless they name another.
    let timings = ["heartbeat=", "fastest=", "tolerate="];
    if !settings.iter().any(|setting| timings.iter().any(|key| setting.starts_with(key))) {
        builder = match groups {
            1 => builder.fastest_heartbeat(Duration::from_millis(10)),
            _ => {
                builder.timing(Timing::of(Duration::from_millis(50 * groups.div_ceil(200) as u64)))
            }
        };
    }

    let electors = match groups {
        1 => vec![builder.group("0").start().await?],
        _ => builder.start_groups((0..groups).map(|group: usize| group.to_string())).await?,
    };
    let state = electors[0].collective_state().await.ok_or("the member has stopped")?;
    reporter.report(state.at, &state.who.group, "timing", nanos(state.heartbeat));

    read_transfer_requests(electors.clone(), reporter.clone());
    serve(electors, File::create(dir.join("resource"))?, &reporter).await
}

fn builder(
    name: &str,
    dir: &Path,
    peers: &str,
    reporter: &Reporter,
) -> Result<ElectorBuilder, BoxError> {
    let peers: BTreeMap<_, _> = peers.split(',').filter_map(|peer| peer.split_once('=')).collect();
    let address = *peers.get(name).ok_or("this member is not among the peers")?;
    let storage = FileStorage::open(dir.join(name), &CLUSTER.parse()?, &name.parse()?)?;
    let storage = TimedStorage(storage, reporter.clone());
    let reporter = reporter.clone();

    let builder = Elector::builder().cluster(CLUSTER).node(name).listen(address).peers(peers);
    Ok(builder.storage(storage).observer(move |event: &Event| reporter.observe(event)))
}

/// Runs the work of each group that this member leads, until SIGTERM. The work checks its lease,
/// and writes its fencing token to `resource` once.
async fn serve(
    electors: Vec<Elector>,
    resource: File,
    reporter: &Reporter,
) -> Result<(), BoxError> {
    let resource = Arc::new(resource);
    let (stop, stopped) = watch::channel(());
    let mut groups = JoinSet::new();
    for elector in electors {
        let resource = resource.clone();
        let reporter = reporter.clone();
        let mut stopped = stopped.clone();
        groups.spawn(async move {
            let resource = &resource;
            let reporter = &reporter;
            let group = elector.group();
            let work = |lead: Leadership| async move {
                let _guard = WorkGuard(reporter, group);
                if lead.is_valid() {
                    resource.write_all_at(&lead.fence().get().to_be_bytes(), 0)?;
                    reporter.report(clock::now(), group, "wrote", 0);
                }
                lead.lost().await;
                Ok(())
            };
            elector.while_leader_until(stopped.changed(), work).await
        });
    }

    signal(SignalKind::terminate())?.recv().await;
    drop(stop);
    Ok(groups.join_all().await.into_iter().collect::<Result<(), _>>()?)
}

/// Reports the end of work on drop. After a long pause, the work's future is dropped without ever
/// seeing `lost()` complete.
struct WorkGuard<'a>(&'a Reporter, &'a GroupId);

impl Drop for WorkGuard<'_> {
    fn drop(&mut self) {
        self.0.report(clock::now(), self.1, "cancelled", 0);
    }
}

fn read_transfer_requests(electors: Vec<Elector>, reporter: Reporter) {
    let runtime = Handle::current();
    std::thread::spawn(move || {
        for to in io::stdin().lines().map_while(|line| NodeId::new(line.ok()?).ok()) {
            for elector in &electors {
                let elector = elector.clone();
                let reporter = reporter.clone();
                let to = to.clone();
                runtime.spawn(async move {
                    if elector.transfer_to(Some(to)).await.is_ok() {
                        reporter.report(clock::now(), elector.group(), "returned", 0);
                    }
                });
            }
        }
        std::process::exit(0);
    });
}

/// Queues events for a thread that prints them in batches, after [`PRINT_DELAY`].
#[derive(Clone)]
struct Reporter(mpsc::Sender<(Time, GroupId, &'static str, u64)>);

impl Reporter {
    fn start() -> Reporter {
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            let mut out = BufWriter::new(io::stdout());
            for first in &receiver {
                std::thread::sleep(PRINT_DELAY);
                for (Time(at), group, kind, number) in
                    [first].into_iter().chain(receiver.try_iter())
                {
                    writeln!(out, "{at} {group} {kind} {number}")?;
                }
                out.flush()?;
            }
            io::Result::Ok(())
        });
        Reporter(sender)
    }

    fn report(&self, at: Time, group: &GroupId, kind: &'static str, number: u64) {
        let _ = self.0.send((at, group.clone(), kind, number));
    }

    fn observe(&self, event: &Event) {
        let (kind, number) = match &event.kind {
            EventKind::ElectionStarted { .. } => ("campaigns", 0),
            EventKind::Started { quarantine, .. } => ("quarantine", nanos(*quarantine)),
            EventKind::Elected { .. } => {
                self.report(event.at, &event.who.group, "term", event.term.0);
                ("leads", 0)
            }
            EventKind::RoleChanged { from: Role::Leader } => ("steps-down", 0),
            EventKind::LeaderChanged { leader, .. } if *leader != event.who.node => ("follows", 0),
            EventKind::BecameExclusive { .. } => ("exclusive", 0),
            EventKind::PaceChanged { heartbeat, .. } => ("pace", nanos(*heartbeat)),
            _ => return,
        };
        self.report(event.at, &event.who.group, kind, number);
    }
}

/// File storage that reports the duration of each `save` and `settle`. Each call is one disk sync,
/// however many groups it covers.
struct TimedStorage(FileStorage, Reporter);

impl TimedStorage {
    fn timed<T>(&mut self, write: impl FnOnce(&mut FileStorage) -> T) -> T {
        let begun = clock::now();
        let outcome = write(&mut self.0);
        self.1.report(begun, &GroupId::default(), "syncs", nanos(clock::now().since(begun)));
        outcome
    }
}

impl Storage for TimedStorage {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.0.load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.timed(|storage| storage.save(states))
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.timed(FileStorage::settle)
    }
}
