//! Agents that never call each other. A board is all they share: the moderator that leads puts a topic
//! on it, three analysts write a note each when they see one, and an editor sums up once all three are
//! there. The leading moderator is killed now and then; nobody is asked twice, and no topic is lost.
//!
//! ```text
//! cargo run -p hustings-agents --bin blackboard
//! ```
//!
//! Nothing here is a child of anything: each entry of the board keeps the context of the span that wrote
//! it (PRODUCER), and whoever reacts to it links to that one (CONSUMER, `triggered_by`). So one topic is
//! five traces: a fan-out of three, and a fan-in of three.

use std::collections::HashMap;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use hustings::agent::{Agent, AgentSpan, Relation, Sender, inject};
use hustings::{BoxError, Leadership};
use hustings_agents::group::{self, Group, Plan};
use hustings_agents::store::Store;

const MODERATORS: &[&str] = &["moderator-0", "moderator-1", "moderator-2"];
const ANALYSTS: &[&str] = &["economist", "engineer", "lawyer"];
const EDITOR: &str = "editor";
const TOPICS: i64 = 60;
const KILLS: i64 = 3;
/// The next topic, if all but four have their notes and summaries.
const PUT: &str =
    "INSERT INTO entries SELECT coalesce(max(topic), 0) + 1, 'moderator', ?1 FROM entries
    HAVING coalesce(max(topic), 0) < ?2 AND count(*) >= 5 * (coalesce(max(topic), 0) - 4)";
/// How often the agents look at the board.
const LOOK: Duration = Duration::from_millis(5);
/// The whole show takes seconds.
const PATIENCE: Duration = Duration::from_secs(60);

/// One entry for each agent and topic, and the context of the span that wrote it.
const BOARD: &str = "
    CREATE TABLE IF NOT EXISTS entries (
        topic INTEGER NOT NULL, agent TEXT NOT NULL, span TEXT NOT NULL, PRIMARY KEY (topic, agent));
    CREATE TABLE IF NOT EXISTS leaders (fence INTEGER PRIMARY KEY, leader TEXT NOT NULL)";
/// A topic to which an agent has not reacted, and the spans of the entries that it reacts to.
const FOR_ANALYSTS: &str =
    "SELECT topic, span FROM entries AS asked WHERE agent = 'moderator' AND NOT EXISTS
    (SELECT 1 FROM entries WHERE topic = asked.topic AND agent = ?1) ORDER BY topic LIMIT 1";
const FOR_EDITOR: &str = "SELECT topic, group_concat(span, ' ') FROM entries AS notes
    WHERE agent NOT IN ('moderator', ?1) AND NOT EXISTS
    (SELECT 1 FROM entries WHERE topic = notes.topic AND agent = ?1)
    GROUP BY topic HAVING count(*) = 3 ORDER BY topic LIMIT 1";

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let done = match &arguments[..] {
        [name, folder] if MODERATORS.contains(&&**name) => moderate(name, Path::new(folder)).await,
        [name, folder] if *name == EDITOR => react(name, Path::new(folder), FOR_EDITOR).await,
        [name, folder] => react(name, Path::new(folder), FOR_ANALYSTS).await,
        _ => show().await,
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "blackboard: {error}");
            ExitCode::FAILURE
        }
    }
}

fn board(folder: &Path) -> Result<Store, BoxError> {
    Store::open(&folder.join("board.db"), BOARD)
}

/// The context of the current span, as text.
fn context(span: &tracing::Span) -> String {
    let mut pairs = HashMap::new();
    inject(span, &mut pairs);
    pairs.remove("traceparent").unwrap_or_default()
}

/// Whoever leads puts the next topic on the board, as soon as the one before has a summary.
async fn moderate(name: &str, folder: &Path) -> Result<(), BoxError> {
    let exporter = group::exporter(&Agent::new(name).role("moderator"))?;
    let elector = Plan::read(folder)?.elector(name, folder, exporter.as_ref()).await?;
    let board = board(folder)?;
    let shutdown = hustings_agents::group::shutdown_signal()?;
    let put = async |lead: Leadership| {
        let leader = name.to_owned();
        let fence = lead.fence();
        let noted = board.write_as(fence, move |board| {
            board.execute(
                "INSERT OR IGNORE INTO leaders VALUES (?1, ?2)",
                (fence.as_i64(), leader),
            )?;
            Ok(())
        });
        noted.await?;
        loop {
            let span = tracing::info_span!("put topic", otel.kind = "producer");
            let written = context(&span);
            let put =
                board.write_as(fence, move |board| Ok(board.execute(PUT, (written, TOPICS))? > 0));
            if put.await? {
                lead.link(&span);
            }
            tokio::time::sleep(LOOK).await;
        }
    };
    elector.while_leader_until(shutdown, put).await?;
    if let Some(exporter) = exporter {
        exporter.shutdown();
    }
    Ok(())
}

/// Looks for something to react to, and writes what comes of it: once, since the board has room for one
/// entry of each agent.
async fn react(name: &str, folder: &Path, query: &'static str) -> Result<(), BoxError> {
    let exporter = group::exporter(&Agent::new(name).role("expert"))?;
    let (board, agent) = (board(folder)?, Agent::new(name));
    let shutdown = hustings_agents::group::shutdown_signal()?;
    let work = async {
        loop {
            let reader = name.to_owned();
            let found = board.read(move |board| {
                let row = board.query_row(query, [reader], |row| Ok((row.get(0)?, row.get(1)?)));
                Ok(row.ok())
            });
            let Some((topic, causes)): Option<(i64, String)> = found.await? else {
                tokio::time::sleep(LOOK).await;
                continue;
            };
            let span = tracing::info_span!("react", otel.kind = "consumer");
            // The links are on a child: Jaeger takes a first span with a link for one that lost its parent.
            let work = span.in_scope(|| agent.invoke());
            for cause in causes.split(' ').map(str::to_owned) {
                let cause = HashMap::from([("traceparent".to_owned(), cause)]);
                work.relate(Relation::TriggeredBy, Sender::of(&cause).context());
            }
            drop(work);
            let (written, writer) = (context(&span), name.to_owned());
            let write = board.write(move |board| {
                board
                    .execute("INSERT INTO entries VALUES (?1, ?2, ?3)", (topic, writer, written))?;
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

/// Starts them all, kills the leading moderator in between, and counts what is on the board.
async fn show() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let experts = [ANALYSTS, &[EDITOR]].concat();
    Plan::new(MODERATORS, &experts).write(folder.path())?;
    let board = board(folder.path())?;
    let mut group = Group::new(folder.path())?;
    for name in MODERATORS.iter().chain(&experts) {
        group.start(name)?;
    }
    let (begun, mut killed) = (Instant::now(), 0);
    loop {
        let query = "SELECT (SELECT count(*) FROM entries WHERE agent = 'editor'),
            (SELECT leader FROM leaders ORDER BY fence DESC LIMIT 1), (SELECT count(*) FROM leaders)";
        let seen = board.read(move |board| {
            Ok(board.query_row(query, (), |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)))?)
        });
        let (done, leader, led): (i64, Option<String>, i64) = seen.await?;
        if done == TOPICS {
            break;
        }
        if let Some(leader) = leader.filter(|_| {
            killed < KILLS && led > killed && done > TOPICS * (killed + 1) / (KILLS + 1)
        }) {
            group.kill(&leader).await?;
            group.start(&leader)?;
            killed += 1;
        }
        if begun.elapsed() > PATIENCE {
            return Err(
                format!("{done} of {TOPICS} topics have a summary after {PATIENCE:?}").into()
            );
        }
        tokio::time::sleep(LOOK).await;
    }
    group.stop().await?;
    let count = board.read(|board| {
        Ok(board.query_row("SELECT count(*) FROM entries", (), |row| row.get::<_, i64>(0))?)
    });
    let (entries, seconds) = (count.await?, begun.elapsed().as_secs_f64());
    writeln!(
        io::stdout(),
        "{TOPICS} topics in {seconds:.1} s, {entries} entries by agents that never met; {killed} leaders were killed"
    )?;
    // A topic, three notes and a summary.
    if entries == 5 * TOPICS { Ok(()) } else { Err("some are missing, or there twice".into()) }
}
