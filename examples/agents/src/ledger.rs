//! What is to be done, and how far it is: a database that all orchestrators share.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hustings::BoxError;
use hustings::agent::Task;
use hustings::elector::Fence;
use rusqlite::{OptionalExtension, Transaction};

use crate::store::Store;

const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS tasks (
        id TEXT PRIMARY KEY, trace TEXT NOT NULL, asked INTEGER NOT NULL,
        leader TEXT, fence INTEGER, done INTEGER);
    CREATE INDEX IF NOT EXISTS open ON tasks (asked) WHERE done IS NULL;
    CREATE TABLE IF NOT EXISTS steps (
        task TEXT NOT NULL, step TEXT NOT NULL, worker TEXT NOT NULL, result TEXT,
        PRIMARY KEY (task, step));
    CREATE TABLE IF NOT EXISTS leaders (fence INTEGER PRIMARY KEY, leader TEXT NOT NULL)";

/// The tasks of this group.
#[derive(Debug, Clone)]
pub struct Ledger(Store);

/// A task that is not done.
#[derive(Debug, Clone)]
pub struct Open {
    pub task: Task,
    /// The fence of the leader that had it last.
    pub fence: Option<i64>,
}

/// A step that was given to a worker.
#[derive(Debug, Clone)]
pub struct Award {
    pub worker: String,
    pub result: Option<String>,
}

impl Ledger {
    pub fn open(folder: &Path) -> Result<Ledger, BoxError> {
        Ok(Ledger(Store::open(&folder.join("ledger.db"), TABLES)?))
    }

    /// Takes down what somebody asks for, once however often it is asked. Whether it is done.
    pub async fn ask(&self, id: String) -> Result<bool, BoxError> {
        let asked = id.clone();
        if let Some(done) = self.0.read(move |ledger| is_done(ledger, &asked)).await? {
            return Ok(done);
        }
        self.0
            .write(move |ledger| {
                if let Some(done) = is_done(ledger, &id)? {
                    return Ok(done);
                }
                let task = Task::announce(&*id);
                let statement = "INSERT INTO tasks (id, trace, asked) VALUES (?1, ?2, ?3)";
                ledger.execute(statement, (&id, task.traceparent(), now()))?;
                Ok(false)
            })
            .await
    }

    /// Somebody leads from here on: nobody before it writes any more.
    pub async fn lead(&self, fence: Fence, leader: String) -> Result<(), BoxError> {
        let statement = "INSERT OR IGNORE INTO leaders VALUES (?1, ?2)";
        self.0
            .write_as(fence, move |ledger| {
                ledger.execute(statement, (fence.as_i64(), leader))?;
                Ok(())
            })
            .await
    }

    /// The oldest tasks that are not done, without those that are in hand; and how many are not done.
    pub async fn open_tasks(&self, in_hand: Vec<String>) -> Result<(Vec<Open>, usize), BoxError> {
        self.0
            .read(move |ledger| {
                let mut query = ledger.prepare_cached(
                    "SELECT id, trace, fence, asked FROM tasks WHERE done IS NULL ORDER BY asked LIMIT 64",
                )?;
                let open = query.query_map((), |row| {
                    let (id, trace): (String, String) = (row.get(0)?, row.get(1)?);
                    let asked = UNIX_EPOCH + Duration::from_nanos(row.get::<_, i64>(3)?.unsigned_abs());
                    Ok(Open { task: Task::recall(id, &trace).announced_at(asked), fence: row.get(2)? })
                })?;
                let open = open.collect::<Result<Vec<_>, _>>()?;
                let is_free = |open: &Open| !in_hand.iter().any(|id| id == open.task.id());
                let all = "SELECT count(*) FROM tasks WHERE done IS NULL";
                let all: i64 = ledger.query_row(all, (), |row| row.get(0))?;
                Ok((open.into_iter().filter(is_free).collect(), usize::try_from(all)?))
            })
            .await
    }

    /// A leader goes on with a task.
    pub async fn take(&self, fence: Fence, leader: String, id: String) -> Result<(), BoxError> {
        let statement = "UPDATE tasks SET leader = ?1, fence = ?2 WHERE id = ?3";
        self.0
            .write_as(fence, move |ledger| {
                ledger.execute(statement, (leader, fence.as_i64(), id))?;
                Ok(())
            })
            .await
    }

    /// Whom a step was given to, if it was.
    pub async fn award_of(&self, id: String, step: String) -> Result<Option<Award>, BoxError> {
        let query = "SELECT worker, result FROM steps WHERE task = ?1 AND step = ?2";
        self.0
            .read(move |ledger| {
                let award = |row: &rusqlite::Row<'_>| {
                    Ok(Award { worker: row.get(0)?, result: row.get(1)? })
                };
                Ok(ledger.query_row(query, (id, step), award).optional()?)
            })
            .await
    }

    /// Gives a step to a worker, for good: whoever leads next asks the same one.
    pub async fn award(
        &self,
        fence: Fence,
        id: String,
        step: String,
        worker: String,
    ) -> Result<(), BoxError> {
        let statement = "INSERT INTO steps (task, step, worker) VALUES (?1, ?2, ?3)";
        self.0
            .write_as(fence, move |ledger| {
                ledger.execute(statement, (&id, step, worker))?;
                Ok(())
            })
            .await
    }

    /// A worker has answered.
    pub async fn answered(
        &self,
        fence: Fence,
        id: String,
        step: String,
        result: String,
    ) -> Result<(), BoxError> {
        self.0
            .write_as(fence, move |ledger| {
                let statement = "UPDATE steps SET result = ?1 WHERE task = ?2 AND step = ?3";
                ledger.execute(statement, (result, &id, step))?;
                Ok(())
            })
            .await
    }

    /// A task is over.
    pub async fn done(&self, fence: Fence, id: String) -> Result<(), BoxError> {
        self.0
            .write_as(fence, move |ledger| {
                ledger.execute("UPDATE tasks SET done = ?1 WHERE id = ?2", (now(), id))?;
                Ok(())
            })
            .await
    }
}

/// Whether a task is done, if it is known.
fn is_done(ledger: &Transaction<'_>, id: &str) -> Result<Option<bool>, BoxError> {
    let query = "SELECT done IS NOT NULL FROM tasks WHERE id = ?1";
    Ok(ledger.query_row(query, [id], |row| row.get(0)).optional()?)
}

/// Nanoseconds since 1970.
fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}
