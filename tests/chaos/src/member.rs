//! The harness's `member` process: it runs an elector and a workload from `work.rs`, and records
//! its work, stalls and resource usage in a history file for the checker.

mod recorder;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hustings::clock;
use hustings::elector::{BoxError, Elector, LeadError};
use hustings::event::notation::Line;
use hustings::event::{Event, EventKind};
use hustings::internal::{BuilderInternals, Gauges, InternalNotice};
use hustings::observer::journal::Journal;
use hustings::observer::{Notice, Observer};
use hustings::transport::grpc::Tls;
use hustings::types::{GroupId, Time};
use rustix::process::{
    Resource, Rlimit, Signal, set_parent_process_death_signal, setpriority_process, setrlimit,
};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::history::{self, Entry, History};
use crate::journal;
use crate::monotonic;
use crate::options::{self, Options};
use crate::work::{self, Kind};

/// The cluster's name.
pub const CLUSTER: &str = "chaos";
/// The name in the certificate from which members take commands.
pub const OPERATOR: &str = "operator";
/// The interval at which a process checks for stalls.
const PULSE: Duration = Duration::from_millis(3);
/// A check that comes more than this many intervals after the last one counts as a stall.
const STALL_PULSES: u32 = 4;
/// The interval between a leader's proclamations.
const PROCLAIM_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between samples of memory and file descriptors.
const SIZE_INTERVAL: Duration = Duration::from_millis(500);

const KNOWN: &[&str] = &[
    "--name",
    "--listen",
    "--peers",
    "--data",
    "--history",
    "--kind",
    "--seed",
    "--clock",
    "--value",
    "--heartbeat",
    "--tolerance",
    "--files",
    "--record",
    "--certificates",
    "--groups",
    "--join",
    "--fence-floor",
];
/// The nice value of a member in a siege, the run of `--strangers`. Those clients share its CPUs
/// here, but would not in production.
const SIEGE_NICE: i32 = -10;

/// Runs until it is killed, or asked to leave by SIGTERM.
///
/// # Errors
/// The member cannot start, or its elector stopped by itself.
pub fn run(arguments: impl Iterator<Item = String>) -> Result<ExitCode, BoxError> {
    // Do not outlive the harness.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let options = Options::parse(arguments, KNOWN)?;
    let history = History::open(&options.get::<PathBuf>("--history")?)?;

    // Only a siege limits the open files. It also counts the lines of the log.
    if options.has("--files") {
        let files = Some(options.get("--files")?);
        setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files })?;
        setpriority_process(None, SIEGE_NICE)?;
        tracing_subscriber::fmt().with_ansi(false).init();
    }

    // This thread detects stalls of the process. `serve` detects those of the runtime.
    let pulse_history = history.clone();
    std::thread::spawn(move || {
        let mut last = monotonic::now();
        loop {
            std::thread::sleep(PULSE);
            last = pulse(&pulse_history, last);
        }
    });

    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(serve(&options, &history))
}

/// Records a gap if the caller has stalled since `last`. Returns the current time.
fn pulse(history: &History, last: u64) -> u64 {
    let now = monotonic::now();
    if now - last > monotonic::nanos(PULSE * STALL_PULSES) {
        history.write(Entry::Gap { from: last, to: now });
    }
    now
}

/// Awaits `future`, and records the stalls of the runtime meanwhile.
async fn with_pulse<T>(future: impl Future<Output = T>, history: &History) -> T {
    let mut future = std::pin::pin!(future);
    let mut last = monotonic::now();

    loop {
        let result = tokio::time::timeout(PULSE, &mut future).await;
        last = pulse(history, last);
        if let Ok(output) = result {
            return output;
        }
    }
}

/// Starts the electors, and runs their work and monitors until they stop.
async fn serve(options: &Options, history: &History) -> Result<ExitCode, BoxError> {
    let gauges = Arc::<OnceLock<_>>::default();
    let starting = start(options, history, gauges.clone());
    let mut others = with_pulse(starting, history).await?;
    let elector = others.remove(0);
    let kind = options.get::<Kind>("--kind")?;
    let seed = options.get("--seed")?;

    let mut other_work = JoinSet::new();
    for other in others.clone() {
        let path = history::of_group(&options.get::<PathBuf>("--history")?, other.group().as_str());
        let history = History::open(&path)?;
        other_work.spawn(async move { work::run(&other, kind, &history, seed).await });
    }

    // SIGUSR1 shuts down the first additional group.
    if let Some(first) = others.first().cloned() {
        let mut signals = signal(SignalKind::user_defined1())?;
        other_work.spawn(async move {
            signals.recv().await;
            first.shutdown().await;
            Ok(())
        });
    }

    let value: usize = options.or("--value", 0)?;
    let mut signals = signal(SignalKind::terminate())?;
    let leaving = async {
        tokio::select! {
            _ = signals.recv() => {}
            () = elector.stopped() => return false,
        }
        for group in others.iter().chain([&elector]) {
            group.shutdown().await;
        }
        true
    };

    let watched = async {
        tokio::select! {
            () = watch(&elector, &gauges, history) => {}
            () = proclaim(&elector, history, value) => {}
            () = record_leaders(&elector, history) => {}
            () = elector.stopped() => {}
        }
    };

    let (work_result, left, ()) =
        tokio::join!(work::run(&elector, kind, history, seed), leaving, watched);
    match work_result {
        Err(LeadError::Stopped) if left => Ok(ExitCode::SUCCESS),
        Ok(()) | Err(LeadError::Stopped) => Ok(ExitCode::from(3)),
        Err(error) => Err(error.into()),
    }
}

/// Starts the electors of all groups. That of `main` comes first.
async fn start(
    options: &Options,
    history: &History,
    gauges: Arc<OnceLock<Arc<Gauges>>>,
) -> Result<Vec<Elector>, BoxError> {
    let name: String = options.get("--name")?;
    let history = history.clone();
    let origin = clock::now();
    let width = name.len();
    let event_log = EventLog { history, origin, width, gauges };

    let mut elector = Elector::builder()
        .cluster(CLUSTER)
        .listen(options.get::<String>("--listen")?)
        .peers(options::peers(&options.get::<String>("--peers")?))
        .data_dir(options.get::<PathBuf>("--data")?)
        .fence_floor(options.or("--fence-floor", 0)?)
        .insecure()
        .node(&name)
        .observer(event_log)
        .observer(Journal::create(journal::of(&options.get::<PathBuf>("--history")?))?);

    if options.has("--record") {
        elector = elector.transport(recorder::open(options, &name)?);
    } else if options.has("--certificates") {
        let directory = options.get::<PathBuf>("--certificates")?.join(&name);
        elector = elector.tls(Tls::from_directory(directory)?.operators([OPERATOR]));
    }

    if options.has("--heartbeat") {
        elector = elector.timing(options.timing()?);
    } else if !options.has("--tolerance") && !options.has("--groups") {
        elector = elector.fastest_heartbeat(Duration::from_millis(10));
    } else if !options.has("--tolerance") {
        elector = elector.timing(options.timing()?);
    }
    if options.has("--tolerance") {
        elector = elector.tolerate_pauses(Duration::from_millis(options.get("--tolerance")?));
    }
    if options.has("--join") {
        elector = elector.join_existing();
    }
    if options.has("--clock") {
        elector = elector.clock_rate(options.get("--clock")?);
    }

    Ok(match options.or("--groups", String::new())?.as_str() {
        "" => vec![elector.start().await?],
        groups => elector.start_groups(["main"].into_iter().chain(groups.split(','))).await?,
    })
}

/// Logs events, records when the disk may vote, and captures the gauges.
struct EventLog {
    history: History,
    origin: Time,
    width: usize,
    gauges: Arc<OnceLock<Arc<Gauges>>>,
}

impl Observer for EventLog {
    fn observe(&mut self, event: &Event) {
        let is_main = event.who.group == GroupId::default();
        if is_main
            && matches!(
                event.kind,
                EventKind::DiskAdmitted { .. } | EventKind::Started { amnesiac: false, .. }
            )
        {
            self.history.write(Entry::Named { at: monotonic::now() });
        }

        if !event.kind.is_routine() {
            let origin = self.origin;
            let width = self.width;
            let group = if is_main { String::new() } else { format!(" [{}]", event.who.group) };
            println!("{} {}{group}", monotonic::now(), Line { event, origin, width });
        }
    }

    fn notice(&mut self, notice: &Notice) {
        if let Notice::Internal(InternalNotice::Gauges(gauges)) = notice {
            let _ = self.gauges.set(gauges.clone());
        }
    }
}

/// Proclaims values while this node leads, because disk faults only affect writes. Values padded to
/// `len` bytes are sent once a second.
async fn proclaim(elector: &Elector, history: &History, len: usize) {
    let pause = if len == 0 { PROCLAIM_INTERVAL } else { PROCLAIM_INTERVAL * 10 };
    loop {
        tokio::time::sleep(pause).await;
        let value = format!("{:<len$}", monotonic::now());
        if let Ok(Ok(())) = timeout(PROCLAIM_INTERVAL * 100, elector.proclaim(value)).await
            && len > 0
        {
            history.write(Entry::Proclaimed { at: monotonic::now() });
        }
    }
}

/// Records each change of the term whose leader this member knows.
async fn record_leaders(elector: &Elector, history: &History) {
    let mut views = elector.watch();
    let mut known = 0;
    while let Some(view) = views.changed().await {
        let term = view.leader.map_or(0, |_| view.term.0);
        if std::mem::replace(&mut known, term) != term {
            history.write(Entry::Knows { term, at: monotonic::now() });
        }
    }
}

/// Records runtime stalls, readiness, received heartbeats and resource usage.
async fn watch(elector: &Elector, gauges: &OnceLock<Arc<Gauges>>, history: &History) {
    let mut last = monotonic::now();
    let mut sampled_at = 0;
    let mut is_ready = false;
    let mut heartbeats = 0;

    loop {
        tokio::time::sleep(PULSE).await;
        last = pulse(history, last);

        if !is_ready && elector.readiness().is_ready() {
            is_ready = true;
            history.write(Entry::Ready { at: last });
        }

        let received = gauges.get().map_or(0, |gauges| gauges.heartbeats_received());
        if std::mem::replace(&mut heartbeats, received) != received {
            history.write(Entry::Heard { at: last });
        }

        if last - sampled_at > monotonic::nanos(SIZE_INTERVAL) {
            sampled_at = last;
            if let Some((rss_kib, descriptors)) = size() {
                history.write(Entry::Size { at: last, rss_kib, descriptors });
            }
        }
    }
}

/// Resident memory in KiB, and open descriptors.
fn size() -> Option<(u64, u64)> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let rss = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib = rss.trim().strip_suffix(" kB")?.parse().ok()?;
    let descriptors = std::fs::read_dir("/proc/self/fd").ok()?.count();
    Some((kib, u64::try_from(descriptors).ok()?))
}
