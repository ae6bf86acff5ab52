//! The blackboard pattern: agents cooperate through a shared SQLite table, and never call each
//! other. The leading moderator posts topics, three analysts each add a note to every topic, and an
//! editor adds a summary once all three notes are there.
//!
//! ```text
//! cargo run -p hustings-agents --bin blackboard
//! ```
//!
//! The program starts each agent as a process, and kills the leader three times. It reports 60
//! topics and 300 entries, and fails if an entry is missing or duplicated.
//!
//! Set `OTEL_EXPORTER_OTLP_ENDPOINT` to export traces. Each entry stores the context of the span
//! that wrote it, and an agent that reacts to it links to that span (`triggered_by`). One topic is
//! therefore five linked traces: a fan-out to the analysts, and a fan-in to the editor.

use std::collections::HashMap;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use hustings::agent::{Agent, AgentSpan, Relation, Sender, inject};
use hustings::{BoxError, Leadership};
use hustings_agents::processes::{self, Addresses, Processes};
use hustings_agents::store::Store;

const MODERATORS: &[&str] = &["moderator-0", "moderator-1", "moderator-2"];
const ANALYSTS: &[&str] = &["economist", "engineer", "lawyer"];
const EDITOR: &str = "editor";
const TOPICS: i64 = 60;
const KILLS: i64 = 3;
/// Posts the next topic, up to topic `?2`, unless more than four topics' worth of entries are
/// outstanding. A complete topic has five entries.
const POST_TOPIC: &str =
    "INSERT INTO entries SELECT coalesce(max(topic), 0) + 1, 'moderator', ?1 FROM entries
    HAVING coalesce(max(topic), 0) < ?2 AND count(*) >= 5 * (coalesce(max(topic), 0) - 4)";
/// The pause between an agent's polls of the board.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The limit for the whole run, which normally takes seconds.
const TIMEOUT: Duration = Duration::from_mins(1);

/// One entry for each agent and topic, and the context of the span that wrote it.
const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS entries (
        topic INTEGER NOT NULL, agent TEXT NOT NULL, span TEXT NOT NULL, PRIMARY KEY (topic, agent));
    CREATE TABLE IF NOT EXISTS leaders (fence INTEGER PRIMARY KEY, leader TEXT NOT NULL)";
/// Selects the oldest topic without a note by analyst `?1`, and the span that posted it.
const NEXT_FOR_ANALYST: &str =
    "SELECT topic, span FROM entries AS asked WHERE agent = 'moderator' AND NOT EXISTS
    (SELECT 1 FROM entries WHERE topic = asked.topic AND agent = ?1) ORDER BY topic LIMIT 1";
/// Selects the oldest topic with three notes and no summary, and the spans of those notes.
const NEXT_FOR_EDITOR: &str = "SELECT topic, group_concat(span, ' ') FROM entries AS notes
    WHERE agent NOT IN ('moderator', ?1) AND NOT EXISTS
    (SELECT 1 FROM entries WHERE topic = notes.topic AND agent = ?1)
    GROUP BY topic HAVING count(*) = 3 ORDER BY topic LIMIT 1";

#[tokio::main]
async fn main() -> ExitCode {
    // The scenario starts this executable again for each agent, with the arguments `NAME DIR`.
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match &arguments[..] {
        [name, dir] if MODERATORS.contains(&&**name) => moderate(name, Path::new(dir)).await,
        [name, dir] if *name == EDITOR => react(name, Path::new(dir), NEXT_FOR_EDITOR).await,
        [name, dir] => react(name, Path::new(dir), NEXT_FOR_ANALYST).await,
        _ => run_scenario().await,
    };

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "blackboard: {error}");
            ExitCode::FAILURE
        }
    }
}

fn open_board(dir: &Path) -> Result<Store, BoxError> {
    Store::open(&dir.join("board.db"), TABLES)
}

/// Returns the context of `span` as a W3C `traceparent` value.
fn traceparent(span: &tracing::Span) -> String {
    let mut pairs = HashMap::new();
    inject(span, &mut pairs);
    pairs.remove("traceparent").unwrap_or_default()
}

/// Runs a moderator: a member of the election that posts topics while it leads.
async fn moderate(name: &str, dir: &Path) -> Result<(), BoxError> {
    let exporter = processes::exporter(&Agent::new(name).role("moderator"))?;
    let elector = Addresses::read(dir)?.elector(name, dir, exporter.as_ref()).await?;
    let board = open_board(dir)?;

    processes::lead(&elector, |lead| post_topics(lead, name, &board)).await?;
    if let Some(exporter) = exporter {
        exporter.shutdown();
    }
    Ok(())
}

/// The leader's work. Every write is fenced.
async fn post_topics(lead: Leadership, name: &str, board: &Store) -> Result<(), BoxError> {
    // The scenario reads this table to find the process to kill.
    let fence = lead.fence();
    let row = (fence.as_i64(), name.to_owned());
    let register = "INSERT OR IGNORE INTO leaders VALUES (?1, ?2)";
    board.write_fenced(fence, move |board| Ok(board.execute(register, row)?)).await?;

    loop {
        let span = tracing::info_span!("put topic", otel.kind = "producer");
        let row = (traceparent(&span), TOPICS);
        let posted = board.write_fenced(fence, move |board| Ok(board.execute(POST_TOPIC, row)?));
        if posted.await? > 0 {
            lead.link(&span);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Runs an analyst or the editor: polls with `query` for a topic, and adds this agent's entry to
/// it.
async fn react(name: &str, dir: &Path, query: &'static str) -> Result<(), BoxError> {
    let exporter = processes::exporter(&Agent::new(name).role("expert"))?;
    let board = open_board(dir)?;
    let agent = Agent::new(name);
    let shutdown = processes::shutdown_signal()?;

    let work = async {
        loop {
            let reader = name.to_owned();
            let found = board.read(move |board| {
                let row = board.query_row(query, [reader], |row| Ok((row.get(0)?, row.get(1)?)));
                Ok(row.ok())
            });
            let Some((topic, causes)): Option<(i64, String)> = found.await? else {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            };

            let span = tracing::info_span!("react", otel.kind = "consumer");
            // Link from a child span: Jaeger mistakes a root span with a link for an orphan.
            let work = span.in_scope(|| agent.invoke());
            for cause in causes.split(' ').map(str::to_owned) {
                let cause = HashMap::from([("traceparent".to_owned(), cause)]);
                work.relate(Relation::TriggeredBy, Sender::of(&cause).context());
            }
            drop(work);

            let span_context = traceparent(&span);
            let writer = name.to_owned();
            let write = board.write(move |board| {
                board.execute(
                    "INSERT INTO entries VALUES (?1, ?2, ?3)",
                    (topic, writer, span_context),
                )?;
                Ok(())
            });
            write.await?;
        }
    };

    let ended: Result<(), BoxError> = tokio::select! {
        ended = work => ended,
        _ = shutdown => Ok(()),
    };
    if let Some(exporter) = exporter {
        exporter.shutdown();
    }
    ended
}

/// Starts all agents, kills the leading moderator [`KILLS`] times, and counts the entries.
async fn run_scenario() -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let experts = [ANALYSTS, &[EDITOR]].concat();
    Addresses::new(MODERATORS, &experts).write(dir.path())?;
    let board = open_board(dir.path())?;
    let mut processes = Processes::new(dir.path())?;
    for name in MODERATORS.iter().chain(&experts) {
        processes.start(name)?;
    }

    let started = Instant::now();
    let mut killed = 0;
    loop {
        let query = "SELECT (SELECT count(*) FROM entries WHERE agent = 'editor'),
            (SELECT leader FROM leaders ORDER BY fence DESC LIMIT 1), (SELECT count(*) FROM leaders)";
        let progress = board.read(move |board| {
            Ok(board.query_row(query, (), |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)))?)
        });
        let (done, leader, leaderships): (i64, Option<String>, i64) = progress.await?;
        if done == TOPICS {
            break;
        }

        // Spread the kills evenly over the topics, and wait for a new leader each time.
        let is_kill_due = killed < KILLS && done > TOPICS * (killed + 1) / (KILLS + 1);
        if is_kill_due
            && leaderships > killed
            && let Some(leader) = leader
        {
            processes.kill(&leader).await?;
            processes.start(&leader)?;
            killed += 1;
        }

        if started.elapsed() > TIMEOUT {
            return Err(
                format!("{done} of {TOPICS} topics have a summary after {TIMEOUT:?}").into()
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    processes.stop().await?;

    let count = board.read(|board| {
        Ok(board.query_row("SELECT count(*) FROM entries", (), |row| row.get::<_, i64>(0))?)
    });
    let entries = count.await?;
    let seconds = started.elapsed().as_secs_f64();
    writeln!(
        io::stdout(),
        "{TOPICS} topics in {seconds:.1} s, {entries} entries by agents that never met; {killed} leaders were killed"
    )?;
    // A topic, three notes and a summary.
    if entries == 5 * TOPICS { Ok(()) } else { Err("some are missing, or there twice".into()) }
}
