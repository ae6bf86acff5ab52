//! Starts the agents, asks them for something, kills some of them, and judges what came of it by what
//! they have written.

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

use crate::Cast;
use crate::group::{Group, Plan};
use crate::post::Post;

/// A task must not take longer, whoever is killed.
const PATIENCE: Duration = Duration::from_secs(60);
/// How many tasks are asked for at a time.
const CUSTOMERS: usize = 8;
/// So many consecutive tasks are submitted in one trace.
const BATCH: usize = 4;
/// One task in so many is submitted twice, as by a client that has timed out.
const REPEATED: usize = 5;
/// How long a process that was killed is away.
const AWAY: Duration = Duration::from_millis(100);

/// What to show.
#[derive(Debug)]
pub struct Options {
    tasks: usize,
    kills: usize,
    keep: Option<PathBuf>,
}

impl Options {
    /// Reads what was typed.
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

/// Plays it: whether everything was done once.
pub async fn run(
    cast: Cast,
    options: Options,
    judge: impl FnOnce(&Account) -> Vec<String>,
) -> Result<bool, BoxError> {
    let temporary = tempfile::tempdir()?;
    let folder = options.keep.as_deref().unwrap_or(temporary.path());
    std::fs::create_dir_all(folder)?;
    let plan = Plan::new(cast.orchestrators, cast.workers);
    plan.write(folder)?;
    let mut group = Group::new(folder)?;
    for name in cast.orchestrators.iter().chain(cast.workers) {
        group.start(name)?;
    }
    let begun = Instant::now();
    let asking = tokio::spawn(ask(cast, plan, options.tasks));
    let killed = kill(cast, &mut group, folder, &options).await?;
    asking.await??;
    let lasted = begun.elapsed();
    group.stop().await?;
    let account = Account::of(cast, folder, options.tasks)?;
    let wrong = judge(&account);
    let mut out = io::stdout().lock();
    account.tell(&killed, lasted, &mut out)?;
    wrong.iter().try_for_each(|wrong| writeln!(out, "WRONG: {wrong}"))?;
    Ok(account.is_right() && wrong.is_empty())
}

/// So many customers ask for one thing after the other, each when it has the one before.
async fn ask(cast: Cast, plan: Plan, tasks: usize) -> Result<(), BoxError> {
    let (post, next) = (Post::default(), Arc::new(AtomicUsize::new(0)));
    let mut customers = JoinSet::new();
    for _ in 0..CUSTOMERS {
        let (plan, post, next) = (plan.clone(), post.clone(), Arc::clone(&next));
        customers.spawn(async move {
            loop {
                let task = next.fetch_add(1, Ordering::Relaxed);
                if task >= tasks {
                    return Ok(());
                }
                have_done(cast, &plan, &post, task).await?;
            }
        });
    }
    customers.join_all().await.into_iter().collect()
}

/// Submits a task, and polls until it has ended.
async fn have_done(cast: Cast, plan: &Plan, post: &Post, task: usize) -> Result<(), BoxError> {
    let (path, begun) = (format!("/tasks/trip-{task}"), Instant::now());
    let (run, batch) = (std::process::id(), task / BATCH + 1);
    let traceparent = format!("00-{run:016x}{batch:016x}-{batch:016x}-01");
    let in_batch = HeaderMap::from_iter([("traceparent".parse()?, traceparent.parse()?)]);
    let mut calls = vec![(Method::POST, in_batch, StatusCode::ACCEPTED)];
    if task.is_multiple_of(REPEATED) {
        calls.push((Method::POST, HeaderMap::new(), StatusCode::ACCEPTED));
    }
    calls.push((Method::GET, HeaderMap::new(), StatusCode::OK));
    for (method, headers, wanted) in calls {
        for orchestrator in cast.orchestrators.iter().cycle().skip(task) {
            let address = &plan.doors[*orchestrator];
            let answer = post.ask(method.clone(), address, &path, headers.clone(), String::new());
            if answer.await.is_ok_and(|answer| answer.status == wanted) {
                break;
            }
            if begun.elapsed() > PATIENCE {
                return Err(format!("{path} has not ended within {PATIENCE:?}").into());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    Ok(())
}

/// Kills whoever leads, again and again while tasks are open, and a worker at every second kill.
async fn kill(
    cast: Cast,
    group: &mut Group,
    folder: &Path,
    options: &Options,
) -> Result<BTreeMap<&'static str, usize>, BoxError> {
    let mut killed = BTreeMap::new();
    let mut last_fence = 0;
    for at in 0..options.kills {
        let wanted = options.tasks * (at + 1) / (options.kills + 1);
        let leader = until("a leader goes on", || {
            let ledger = Ledger::open(folder).ok()?;
            let (fence, leader) = ledger.leader()?;
            (fence > last_fence && ledger.done()? >= wanted).then_some((fence, leader))
        });
        let (fence, leader) = leader.await?;
        last_fence = fence;
        let mut victims = vec![leader];
        *killed.entry("leaders").or_default() += 1;
        if at % 2 == 1 {
            victims.push(cast.workers[at / 2 % cast.workers.len()].to_owned());
            *killed.entry("workers").or_default() += 1;
        }
        for victim in &victims {
            group.kill(victim).await?;
        }
        tokio::time::sleep(AWAY).await;
        for victim in &victims {
            group.start(victim)?;
        }
    }
    Ok(killed)
}

async fn until<T>(what: &str, holds: impl Fn() -> Option<T>) -> Result<T, BoxError> {
    let begun = Instant::now();
    loop {
        if let Some(found) = holds() {
            return Ok(found);
        }
        if begun.elapsed() > PATIENCE {
            return Err(format!("not within {PATIENCE:?}: {what}").into());
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// A database of the agents, to look at.
struct Ledger(Connection);

impl Ledger {
    fn open(folder: &Path) -> rusqlite::Result<Ledger> {
        Ledger::at(&folder.join("ledger.db"))
    }

    fn at(path: &Path) -> rusqlite::Result<Ledger> {
        let database = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        database.busy_timeout(Duration::from_secs(5))?;
        Ok(Ledger(database))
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

/// What became of the tasks, by what the agents have written.
#[derive(Debug, Default)]
pub struct Account {
    /// How many were asked for.
    pub tasks: usize,
    /// How many are not done.
    pub lost: usize,
    /// How many ended because a step had no retries left.
    pub failed: usize,
    /// What was done to the world, by its key, and how often.
    pub acts: BTreeMap<String, usize>,
    /// Steps that two workers have answered.
    pub awarded_twice: usize,
    /// Steps that were begun, and begun again, after a failure or a kill.
    pub begun_again: usize,
    /// The tokens of all answers.
    pub tokens: i64,
    /// From the request to the result, in order.
    lasted: Vec<Duration>,
    /// How much of all that time workers worked.
    worked: Duration,
}

impl Account {
    fn of(cast: Cast, folder: &Path, tasks: usize) -> Result<Account, BoxError> {
        let ledger = Ledger::open(folder)?;
        let nanos = |nanos: i64| Duration::from_nanos(nanos.unsigned_abs());
        let query = "SELECT done - asked FROM tasks WHERE done IS NOT NULL";
        let mut lasted = ledger.rows(query, |row| row.get(0).map(nanos))?;
        lasted.sort();
        let lost = tasks.saturating_sub(lasted.len());
        let failed =
            ledger.rows("SELECT id FROM tasks WHERE outcome = 'failed'", |_| Ok(()))?.len();
        let mut account = Account { tasks, lost, failed, lasted, ..Account::default() };
        let mut answered = BTreeSet::new();
        for worker in cast.workers {
            let store = Ledger::at(&folder.join(format!("{worker}.db")))?;
            for key in store.rows("SELECT key FROM effects", |row| row.get(0))? {
                *account.acts.entry(key).or_default() += 1;
            }
            for (key, tokens, took) in store
                .rows("SELECT key, tokens, took FROM answers", |row| {
                    Ok((row.get::<_, String>(0)?, row.get::<_, i64>(1)?, row.get(2).map(nanos)?))
                })?
            {
                account.awarded_twice += usize::from(!answered.insert(key));
                account.tokens += tokens;
                account.worked += took;
            }
            account.begun_again += store.rows("SELECT key FROM begun", |_| Ok(()))?.len();
        }
        account.begun_again = account.begun_again.saturating_sub(answered.len() + failed);
        Ok(account)
    }

    fn acted_twice(&self) -> usize {
        self.acts.values().filter(|times| **times > 1).count()
    }

    fn is_right(&self) -> bool {
        self.lost + self.awarded_twice + self.acted_twice() == 0
    }

    fn tell(
        &self,
        killed: &BTreeMap<&str, usize>,
        took: Duration,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let count = |who| killed.get(who).copied().unwrap_or(0);
        let (leaders, workers) = (count("leaders"), count("workers"));
        let at = |share: usize| {
            let place = (self.lasted.len() * share / 100).min(self.lasted.len().saturating_sub(1));
            self.lasted.get(place).copied().unwrap_or_default().as_secs_f64() * 1000.0
        };
        let total: Duration = self.lasted.iter().sum();
        let delegation = 100.0 * (1.0 - self.worked.as_secs_f64() / total.as_secs_f64().max(1e-9));
        let seconds = took.as_secs_f64();
        writeln!(
            out,
            "{} tasks in {seconds:.1} s; {leaders} leaders and {workers} workers were killed",
            self.tasks
        )?;
        writeln!(out, "  lost                    {}", self.lost)?;
        writeln!(out, "  failed after retries    {}", self.failed)?;
        writeln!(out, "  steps awarded twice     {}", self.awarded_twice)?;
        writeln!(out, "  side effects twice      {} of {}", self.acted_twice(), self.acts.len())?;
        writeln!(out, "  steps begun again       {}", self.begun_again)?;
        if self.tokens > 0 {
            let each = self.tokens / i64::try_from(self.tasks.max(1)).unwrap_or(i64::MAX);
            writeln!(out, "  tokens                  {each} a task")?;
        }
        writeln!(
            out,
            "  from request to result  {:.0} ms, 99 of 100 within {:.0} ms",
            at(50),
            at(99)
        )?;
        writeln!(
            out,
            "  of that, delegation     {delegation:.0} %: queue, bids, awards, the ledger"
        )
    }
}
