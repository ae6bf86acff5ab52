//! One member as a process: its elector, its work, its history.

mod recorder;
mod spans;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hustings::clock;
use hustings::elector::{BoxError, Elector, LeadError};
use hustings::event::notation::Line;
use hustings::event::{Event, EventKind};
use hustings::observer::journal::Journal;
use hustings::observer::{Gauges, Notice, Observer};
use hustings::telemetry::Spans;
use hustings::transport::grpc::Tls;
use hustings::types::{GroupId, Time};
use opentelemetry_sdk::trace::SdkTracerProvider;
use rustix::process::{
    Resource, Rlimit, Signal, set_parent_process_death_signal, setpriority_process, setrlimit,
};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::timeout;

pub use self::spans::EXPORT_DELAY;
use crate::history::{self, Entry, History};
use crate::journal;
use crate::monotonic;
use crate::options::{self, Options};
use crate::work::{self, Kind};

/// The cluster's name.
pub const CLUSTER: &str = "chaos";
/// The name in the certificate from which members take commands.
pub const OPERATOR: &str = "operator";
/// How often a process looks whether it stood still, unless `--pulse` says otherwise.
const PULSE_MS: u64 = 3;
/// It stood still if it has not looked for so many pulses.
const GAP: u32 = 4;
/// How often a leader proclaims something.
const PROCLAIMED: Duration = Duration::from_millis(100);
/// How often it says what it holds.
const SIZES: Duration = Duration::from_millis(500);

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
    "--files",
    "--record",
    "--certificates",
    "--groups",
    "--join",
    "--fence-floor",
    "--cluster",
    "--fastest-heartbeat",
    "--idle",
    "--pulse",
    "--spans",
];
/// Of a member that strangers are let loose on: they are on the same machine here, and would have
/// their own.
const URGENT: i32 = -10;

/// Runs until it is killed, or asked to leave by SIGTERM.
///
/// # Errors
/// It cannot start, or its elector stopped by itself.
pub fn run(arguments: impl Iterator<Item = String>) -> Result<ExitCode, BoxError> {
    // Whatever becomes of the program that started it, it ends with it.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let options = Options::parse(arguments, KNOWN)?;
    let history = History::open(&options.get::<PathBuf>("--history")?)?;
    if options.has("--files") {
        let files = Some(options.get("--files")?);
        setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files })?;
        setpriority_process(None, URGENT)?;
        tracing_subscriber::fmt().with_ansi(false).init();
    }
    let (beside, every) =
        (history.clone(), Duration::from_millis(options.or("--pulse", PULSE_MS)?));
    std::thread::spawn(move || {
        let mut last = monotonic::now();
        loop {
            std::thread::sleep(every);
            last = pulse(&beside, last, every);
        }
    });
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let provider = spans::provider(&options)?;
    let ended = runtime.block_on(live(&options, &history, every, provider.clone()));
    provider.map(|provider| provider.shutdown()).transpose()?;
    ended
}

/// Writes down that the process, or this thread of it, stood still.
fn pulse(history: &History, last: u64, every: Duration) -> u64 {
    let now = monotonic::now();
    if now - last > monotonic::nanos(every * GAP) {
        history.write(Entry::Gap { from: last, to: now });
    }
    now
}

async fn live(
    options: &Options,
    history: &History,
    every: Duration,
    provider: Option<SdkTracerProvider>,
) -> Result<ExitCode, BoxError> {
    let gauges = Arc::<OnceLock<_>>::default();
    let mut others = start(options, history, gauges.clone(), provider).await?;
    let elector = others.remove(0);
    let (kind, seed) = (options.get::<Kind>("--kind")?, options.get("--seed")?);
    let mut other_work = JoinSet::new();
    for other in others.clone() {
        let path = history::of_group(&options.get::<PathBuf>("--history")?, other.group().as_str());
        let history = History::open(&path)?;
        other_work.spawn(async move { work::run(&other, kind, &history, seed).await });
    }
    if let Some(first) = others.first().cloned() {
        let mut asked = signal(SignalKind::user_defined1())?;
        other_work.spawn(async move {
            asked.recv().await;
            first.shutdown().await;
            Ok(())
        });
    }
    let value: usize = options.or("--value", 0)?;
    let mut asked = signal(SignalKind::terminate())?;
    let transfers = signal(SignalKind::user_defined2())?;
    let leaving = async {
        tokio::select! {
            _ = asked.recv() => {}
            () = elector.stopped() => return false,
        }
        for group in others.iter().chain([&elector]) {
            group.shutdown().await;
        }
        true
    };
    let watched = async {
        tokio::select! {
            () = watch(&elector, &gauges, history, every) => {}
            () = proclaim(&elector, history, value), if !options.has("--idle") => {}
            () = transfer(&elector, transfers) => {}
            () = follow(&elector, history) => {}
            () = elector.stopped() => {}
        }
    };
    let (processing_time, left, ()) =
        tokio::join!(work::run(&elector, kind, history, seed), leaving, watched);
    match processing_time {
        Err(LeadError::Stopped) if left => Ok(ExitCode::SUCCESS),
        Ok(()) | Err(LeadError::Stopped) => Ok(ExitCode::from(3)),
        Err(error) => Err(error.into()),
    }
}

/// Starts `main`, and behind it the other groups.
async fn start(
    options: &Options,
    history: &History,
    gauges: Arc<OnceLock<Arc<Gauges>>>,
    provider: Option<SdkTracerProvider>,
) -> Result<Vec<Elector>, BoxError> {
    let name: String = options.get("--name")?;
    let (history, origin, width) = (history.clone(), clock::now(), name.len());
    let diary = Diary { history, origin, width, gauges };
    let mut elector = Elector::builder()
        .cluster(options.or("--cluster", CLUSTER.to_owned())?)
        .listen(options.get::<String>("--listen")?)
        .peers(options::peers(&options.get::<String>("--peers")?))
        .data_dir(options.get::<PathBuf>("--data")?)
        .fence_floor(options.or("--fence-floor", 0)?)
        .insecure()
        .node(&name)
        .observer(diary)
        .observer(Journal::create(journal::of(&options.get::<PathBuf>("--history")?))?);
    if options.has("--record") {
        elector = elector.transport(recorder::open(options, &name)?);
    } else if options.has("--certificates") {
        let directory = options.get::<PathBuf>("--certificates")?.join(&name);
        elector = elector.tls(Tls::from_directory(directory)?.operators([OPERATOR]));
    }
    if let Some(provider) = provider {
        let peers = options::peers(&options.get::<String>("--peers")?);
        let spans = Spans::builder().provider(provider).peers(peers).rpc_system("grpc");
        elector = elector.telemetry(spans.build());
    }
    if options.has("--heartbeat") {
        elector = elector.timing(options.timing()?);
    }
    if options.has("--fastest-heartbeat") {
        let fastest = Duration::from_millis(options.get("--fastest-heartbeat")?);
        elector = elector.fastest_heartbeat(fastest);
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

/// Tells what happens in the log, and writes down what a run waits for.
struct Diary {
    history: History,
    origin: Time,
    width: usize,
    gauges: Arc<OnceLock<Arc<Gauges>>>,
}

impl Observer for Diary {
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
            let (origin, width) = (self.origin, self.width);
            let group = if is_main { String::new() } else { format!(" [{}]", event.who.group) };
            println!("{} {}{group}", monotonic::now(), Line { event, origin, width });
        }
    }

    fn notice(&mut self, notice: &Notice) {
        if let Notice::Gauges(gauges) = notice {
            let _ = self.gauges.set(gauges.clone());
        }
    }
}

/// Gives every disk something to write while this node leads: a disk that is idle does not fail. A
/// long value comes once a second.
async fn proclaim(elector: &Elector, history: &History, len: usize) {
    let pause = if len == 0 { PROCLAIMED } else { PROCLAIMED * 10 };
    loop {
        tokio::time::sleep(pause).await;
        let value = format!("{:<len$}", monotonic::now());
        if let Ok(Ok(())) = timeout(PROCLAIMED * 100, elector.proclaim(value)).await
            && len > 0
        {
            history.write(Entry::Proclaimed { at: monotonic::now() });
        }
    }
}

/// Hands leadership to another member at each signal.
async fn transfer(elector: &Elector, mut asked: tokio::signal::unix::Signal) {
    while asked.recv().await.is_some() {
        println!("{} transfer: {:?}", monotonic::now(), elector.transfer_to(None).await);
    }
}

/// Writes down whom this member takes for the leader.
async fn follow(elector: &Elector, history: &History) {
    let (mut views, mut known) = (elector.watch(), 0);
    while let Some(view) = views.changed().await {
        let term = view.leader.map_or(0, |_| view.term.0);
        if std::mem::replace(&mut known, term) != term {
            history.write(Entry::Knows { term, at: monotonic::now() });
        }
    }
}

/// Notices gaps of the runtime, and says what the process holds, and when it becomes ready.
async fn watch(
    elector: &Elector,
    gauges: &OnceLock<Arc<Gauges>>,
    history: &History,
    every: Duration,
) {
    let (mut last, mut told, mut is_ready) = (monotonic::now(), 0, false);
    let mut heartbeats = 0;
    loop {
        tokio::time::sleep(every).await;
        last = pulse(history, last, every);
        if !is_ready && elector.readiness().is_ready() {
            is_ready = true;
            history.write(Entry::Ready { at: last });
        }
        let received = gauges.get().map_or(0, |gauges| gauges.heartbeats_received());
        if std::mem::replace(&mut heartbeats, received) != received {
            history.write(Entry::Heard { at: last });
        }
        if last - told > monotonic::nanos(SIZES) {
            told = last;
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
