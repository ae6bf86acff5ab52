//! The scenario of `delegation` and `saga`: starts the processes, submits tasks, and kills leaders
//! and workers. Then it checks their databases for lost tasks and repeated side effects.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use axum::http::{HeaderMap, Method, StatusCode};
use hustings::BoxError;
use rusqlite::{Connection, OpenFlags};
use tokio::task::JoinSet;

use crate::Roles;
use crate::client::HttpClient;
use crate::processes::{Addresses, Processes};

/// The longest wait for a task or for a new leader.
const TIMEOUT: Duration = Duration::from_mins(1);
/// The number of concurrent clients.
const CLIENTS: usize = 8;
/// The number of consecutive tasks that share a trace.
const TASKS_PER_TRACE: usize = 4;
/// Every fifth task is submitted twice, as by a client that has timed out.
const RESUBMIT_EVERY: usize = 5;
/// The time for which a killed process stays down.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// The command-line options.
#[derive(Debug)]
pub struct Options {
    tasks: usize,
    kills: usize,
    /// A directory for the databases, instead of a temporary one.
    keep: Option<PathBuf>,
}

impl Options {
    /// Parses the arguments that follow the program's name.
    pub fn parse(program: &str, arguments: &[String]) -> Result<Options, BoxError> {
        let usage = format!("usage: {program} [--tasks N] [--kills N] [--keep FOLDER]");
        let mut options = Options { tasks: 100, kills: 4, keep: None };
        for pair in arguments.chunks(2) {
            let number =
                |text: &String| text.parse().map_err(|_| format!("{text:?} is no number\n{usage}"));
            match pair {
                [name, value] if name == "--tasks" => options.tasks = number(value)?,
                [name, value] if name == "--kills" => options.kills = number(value)?,
                [name, value] if name == "--keep" => options.keep = Some(value.into()),
                _ => return Err(usage.into()),
            }
        }
        Ok(options)
    }
}

/// Runs the scenario, prints its summary, and returns whether all checks passed.
pub async fn run(
    roles: Roles,
    options: Options,
    verify: impl FnOnce(&Summary) -> Vec<String>,
) -> Result<bool, BoxError> {
    let temporary = tempfile::tempdir()?;
    let dir = options.keep.as_deref().unwrap_or(temporary.path());
    std::fs::create_dir_all(dir)?;
    let addresses = Addresses::new(roles.orchestrators, roles.workers);
    addresses.write(dir)?;

    let mut processes = Processes::new(dir)?;
    for name in roles.orchestrators.iter().chain(roles.workers) {
        processes.start(name)?;
    }

    let started = Instant::now();
    let submitting = tokio::spawn(submit_all(roles, addresses, options.tasks));
    let killed = inject_kills(roles, &mut processes, dir, &options).await?;
    submitting.await??;
    let elapsed = started.elapsed();
    processes.stop().await?;

    let summary = Summary::of(roles, dir, options.tasks)?;
    let violations = verify(&summary);
    let mut out = io::stdout().lock();
    summary.print(&killed, elapsed, &mut out)?;
    for violation in &violations {
        writeln!(out, "WRONG: {violation}")?;
    }
    Ok(summary.is_exactly_once() && violations.is_empty())
}

/// Submits all tasks. Each client waits for its task to end before it submits the next.
async fn submit_all(roles: Roles, addresses: Addresses, tasks: usize) -> Result<(), BoxError> {
    let client = HttpClient::default();
    let next = Arc::new(AtomicUsize::new(0));
    let mut clients = JoinSet::new();
    for _ in 0..CLIENTS {
        let addresses = addresses.clone();
        let client = client.clone();
        let next = Arc::clone(&next);
        clients.spawn(async move {
            loop {
                let task = next.fetch_add(1, Ordering::Relaxed);
                if task >= tasks {
                    return Ok(());
                }
                submit_and_wait(roles, &addresses, &client, task).await?;
            }
        });
    }
    clients.join_all().await.into_iter().collect()
}

/// Submits a task, and polls until it has ended.
async fn submit_and_wait(
    roles: Roles,
    addresses: &Addresses,
    client: &HttpClient,
    task: usize,
) -> Result<(), BoxError> {
    let path = format!("/tasks/trip-{task}");
    let started = Instant::now();
    let run = std::process::id();
    let batch = task / TASKS_PER_TRACE + 1;
    let traceparent = format!("00-{run:016x}{batch:016x}-{batch:016x}-01");
    let in_batch = HeaderMap::from_iter([("traceparent".parse()?, traceparent.parse()?)]);

    let mut calls = vec![(Method::POST, in_batch, StatusCode::ACCEPTED)];
    if task.is_multiple_of(RESUBMIT_EVERY) {
        calls.push((Method::POST, HeaderMap::new(), StatusCode::ACCEPTED));
    }
    calls.push((Method::GET, HeaderMap::new(), StatusCode::OK));

    // Repeat each call, on one orchestrator after another, until it returns the wanted status.
    for (method, headers, wanted) in calls {
        for orchestrator in roles.orchestrators.iter().cycle().skip(task) {
            let address = &addresses.http[*orchestrator];
            let answer =
                client.request(method.clone(), address, &path, headers.clone(), String::new());
            if answer.await.is_ok_and(|answer| answer.status == wanted) {
                break;
            }
            if started.elapsed() > TIMEOUT {
                return Err(format!("{path} has not ended within {TIMEOUT:?}").into());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    Ok(())
}

/// The numbers of processes that were killed.
#[derive(Default)]
struct Kills {
    leaders: usize,
    workers: usize,
}

/// Kills and restarts the leader `options.kills` times, and a worker with it every second time.
async fn inject_kills(
    roles: Roles,
    processes: &mut Processes,
    dir: &Path,
    options: &Options,
) -> Result<Kills, BoxError> {
    let mut killed = Kills::default();
    let mut last_fence = 0;
    for round in 0..options.kills {
        // Spread the kills evenly over the tasks, and wait for a new leader each time.
        let done_min = options.tasks * (round + 1) / (options.kills + 1);
        let leader = poll_until("a leader goes on", || {
            let ledger = Database::open_ledger(dir).ok()?;
            let (fence, leader) = ledger.leader()?;
            (fence > last_fence && ledger.done()? >= done_min).then_some((fence, leader))
        });
        let (fence, leader) = leader.await?;
        last_fence = fence;

        let mut victims = vec![leader];
        killed.leaders += 1;
        if round % 2 == 1 {
            victims.push(roles.workers[round / 2 % roles.workers.len()].to_owned());
            killed.workers += 1;
        }

        for victim in &victims {
            processes.kill(victim).await?;
        }
        tokio::time::sleep(RESTART_DELAY).await;
        for victim in &victims {
            processes.start(victim)?;
        }
    }
    Ok(killed)
}

async fn poll_until<T>(what: &str, check: impl Fn() -> Option<T>) -> Result<T, BoxError> {
    let started = Instant::now();
    loop {
        if let Some(found) = check() {
            return Ok(found);
        }
        if started.elapsed() > TIMEOUT {
            return Err(format!("not within {TIMEOUT:?}: {what}").into());
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// A read-only connection to the ledger or to a worker's database.
struct Database(Connection);

impl Database {
    fn open_ledger(dir: &Path) -> rusqlite::Result<Database> {
        Database::open(&dir.join("ledger.db"))
    }

    fn open(path: &Path) -> rusqlite::Result<Database> {
        let database = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        database.busy_timeout(Duration::from_secs(5))?;
        Ok(Database(database))
    }

    fn leader(&self) -> Option<(i64, String)> {
        let query = "SELECT fence, leader FROM leaders ORDER BY fence DESC LIMIT 1";
        self.0.query_row(query, (), |row| Ok((row.get(0)?, row.get(1)?))).ok()
    }

    fn done(&self) -> Option<usize> {
        let count = |row: &rusqlite::Row<'_>| row.get::<_, i64>(0);
        let done = self.0.query_row("SELECT count(*) FROM tasks WHERE done IS NOT NULL", (), count);
        usize::try_from(done.ok()?).ok()
    }

    fn rows<T>(
        &self,
        query: &str,
        row: impl Fn(&rusqlite::Row<'_>) -> rusqlite::Result<T>,
    ) -> rusqlite::Result<Vec<T>> {
        self.0.prepare(query)?.query_map((), |found| row(found))?.collect()
    }
}

/// The results of a run, read from the ledger and the workers' databases.
#[derive(Debug, Default)]
pub struct Summary {
    /// Tasks that were submitted.
    pub tasks: usize,
    /// Tasks that never ended.
    pub lost: usize,
    /// Tasks that ended because a step had no retries left.
    pub failed: usize,
    /// The number of times that each side effect happened, by its step's idempotency key.
    pub effects: BTreeMap<String, usize>,
    /// Steps that two workers have answered.
    pub awarded_twice: usize,
    /// Repeated starts of steps, after a failure or a kill.
    pub begun_again: usize,
    /// The model tokens of all answers.
    pub tokens: i64,
    /// Each task's time from submission to result, sorted.
    latencies: Vec<Duration>,
    /// The total time that workers spent on successful steps.
    work_time: Duration,
}

impl Summary {
    fn of(roles: Roles, dir: &Path, tasks: usize) -> Result<Summary, BoxError> {
        let ledger = Database::open_ledger(dir)?;
        let nanos = |nanos: i64| Duration::from_nanos(nanos.unsigned_abs());
        let query = "SELECT done - asked FROM tasks WHERE done IS NOT NULL";
        let mut latencies = ledger.rows(query, |row| row.get(0).map(nanos))?;
        latencies.sort();
        let lost = tasks.saturating_sub(latencies.len());
        let failed =
            ledger.rows("SELECT id FROM tasks WHERE outcome = 'failed'", |_| Ok(()))?.len();
        let mut summary = Summary { tasks, lost, failed, latencies, ..Summary::default() };

        let mut answered = BTreeSet::new();
        for worker in roles.workers {
            let store = Database::open(&dir.join(format!("{worker}.db")))?;
            for key in store.rows("SELECT key FROM effects", |row| row.get(0))? {
                *summary.effects.entry(key).or_default() += 1;
            }
            let answers = store.rows("SELECT key, tokens, took FROM answers", |row| {
                Ok((row.get::<_, String>(0)?, row.get::<_, i64>(1)?, row.get(2).map(nanos)?))
            })?;
            for (key, tokens, took) in answers {
                summary.awarded_twice += usize::from(!answered.insert(key));
                summary.tokens += tokens;
                summary.work_time += took;
            }
            summary.begun_again += store.rows("SELECT key FROM begun", |_| Ok(()))?.len();
        }

        // Subtract the first start of each answered step, and of each failed task's last step.
        summary.begun_again = summary.begun_again.saturating_sub(answered.len() + failed);
        Ok(summary)
    }

    fn repeated_effects(&self) -> usize {
        self.effects.values().filter(|times| **times > 1).count()
    }

    fn is_exactly_once(&self) -> bool {
        self.lost + self.awarded_twice + self.repeated_effects() == 0
    }

    fn print(&self, killed: &Kills, took: Duration, out: &mut impl Write) -> io::Result<()> {
        let Kills { leaders, workers } = killed;
        let percentile_ms = |percent: usize| {
            let index =
                (self.latencies.len() * percent / 100).min(self.latencies.len().saturating_sub(1));
            self.latencies.get(index).copied().unwrap_or_default().as_secs_f64() * 1000.0
        };
        let total: Duration = self.latencies.iter().sum();
        let delegation =
            100.0 * (1.0 - self.work_time.as_secs_f64() / total.as_secs_f64().max(1e-9));
        let seconds = took.as_secs_f64();

        writeln!(
            out,
            "{} tasks in {seconds:.1} s; {leaders} leaders and {workers} workers were killed",
            self.tasks
        )?;
        writeln!(out, "  lost                    {}", self.lost)?;
        writeln!(out, "  failed after retries    {}", self.failed)?;
        writeln!(out, "  steps awarded twice     {}", self.awarded_twice)?;
        writeln!(
            out,
            "  side effects twice      {} of {}",
            self.repeated_effects(),
            self.effects.len()
        )?;
        writeln!(out, "  steps begun again       {}", self.begun_again)?;
        if self.tokens > 0 {
            let each = self.tokens / i64::try_from(self.tasks.max(1)).unwrap_or(i64::MAX);
            writeln!(out, "  tokens                  {each} a task")?;
        }
        writeln!(
            out,
            "  from request to result  median {:.0} ms, 99 of 100 within {:.0} ms",
            percentile_ms(50),
            percentile_ms(99)
        )?;
        writeln!(
            out,
            "  of that, delegation     {delegation:.0} %: queue, bids, awards, the ledger"
        )
    }
}
