//! The ledger: a SQLite database of tasks and their progress, shared by all orchestrators. Any
//! orchestrator may submit a task. All other writes need the leader's fence.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use hustings::BoxError;
use hustings::agent::Task;
use hustings::elector::Fence;
use rusqlite::OptionalExtension;

use crate::store::Store;

/// `asked` and `done` are the times at which a task was submitted and ended.
const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS tasks (
        id TEXT PRIMARY KEY, task TEXT NOT NULL, asked INTEGER NOT NULL,
        done INTEGER, outcome TEXT);
    CREATE INDEX IF NOT EXISTS open ON tasks (asked) WHERE done IS NULL;
    CREATE TABLE IF NOT EXISTS steps (
        task TEXT NOT NULL, step TEXT NOT NULL, worker TEXT NOT NULL, result TEXT,
        PRIMARY KEY (task, step));
    CREATE TABLE IF NOT EXISTS leaders (fence INTEGER PRIMARY KEY, leader TEXT NOT NULL)";

/// A connection to the ledger.
#[derive(Debug, Clone)]
pub struct Ledger(Store);

/// The assignment of a step to a worker, with the result once there is one.
#[derive(Debug, Clone)]
pub struct Award {
    pub worker: String,
    pub result: Option<String>,
}

impl Ledger {
    pub fn open(dir: &Path) -> Result<Ledger, BoxError> {
        Ok(Ledger(Store::open(&dir.join("ledger.db"), TABLES)?))
    }

    /// Stores a task, unless one with its id is known.
    pub async fn submit(&self, task: &Task) -> Result<(), BoxError> {
        let row = (task.id().to_owned(), serde_json::to_string(task)?, now());
        let statement = "INSERT OR IGNORE INTO tasks (id, task, asked) VALUES (?1, ?2, ?3)";
        self.0.write(move |ledger| Ok(ledger.execute(statement, row).map(drop)?)).await
    }

    /// Whether a task has ended; `None` if it is unknown.
    pub async fn has_ended(&self, id: String) -> Result<Option<bool>, BoxError> {
        let query = "SELECT done IS NOT NULL FROM tasks WHERE id = ?1";
        self.0
            .read(move |ledger| Ok(ledger.query_row(query, [id], |row| row.get(0)).optional()?))
            .await
    }

    /// Records a new leader. From then on, writes of earlier leaders are refused.
    pub async fn register_leader(&self, fence: Fence, leader: String) -> Result<(), BoxError> {
        let statement = "INSERT OR IGNORE INTO leaders VALUES (?1, ?2)";
        self.0
            .write_fenced(fence, move |ledger| {
                ledger.execute(statement, (fence.as_i64(), leader))?;
                Ok(())
            })
            .await
    }

    /// Returns the oldest open tasks that are not in `running`, and the number of all open tasks.
    pub async fn open_tasks(&self, running: Vec<String>) -> Result<(Vec<Task>, usize), BoxError> {
        self.0
            .read(move |ledger| {
                let mut query = ledger.prepare_cached(
                    "SELECT id, task FROM tasks WHERE done IS NULL ORDER BY asked LIMIT 64",
                )?;
                let mut open = Vec::new();
                for row in query.query_map((), |row| row.try_into())? {
                    let (id, task): (String, String) = row?;
                    if !running.contains(&id) {
                        open.push(serde_json::from_str(&task)?);
                    }
                }

                let all = "SELECT count(*) FROM tasks WHERE done IS NULL";
                let all: i64 = ledger.query_row(all, (), |row| row.get(0))?;
                Ok((open, usize::try_from(all)?))
            })
            .await
    }

    /// Stores a task again, with the attempts of its steps.
    pub async fn save(&self, fence: Fence, task: &Task) -> Result<(), BoxError> {
        let row = (serde_json::to_string(task)?, task.id().to_owned());
        let statement = "UPDATE tasks SET task = ?1 WHERE id = ?2";
        self.0
            .write_fenced(fence, move |ledger| Ok(ledger.execute(statement, row).map(drop)?))
            .await
    }

    /// Returns the assignment of a step, if it has one.
    pub async fn find_award(&self, id: String, step: String) -> Result<Option<Award>, BoxError> {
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

    /// Assigns a step to a worker permanently, so that a later leader calls the same worker.
    pub async fn award(
        &self,
        fence: Fence,
        id: String,
        step: String,
        worker: String,
    ) -> Result<(), BoxError> {
        let statement = "INSERT INTO steps (task, step, worker) VALUES (?1, ?2, ?3)";
        self.0
            .write_fenced(fence, move |ledger| {
                ledger.execute(statement, (&id, step, worker))?;
                Ok(())
            })
            .await
    }

    /// Stores the result of a step.
    pub async fn save_result(
        &self,
        fence: Fence,
        id: String,
        step: String,
        result: String,
    ) -> Result<(), BoxError> {
        self.0
            .write_fenced(fence, move |ledger| {
                let statement = "UPDATE steps SET result = ?1 WHERE task = ?2 AND step = ?3";
                ledger.execute(statement, (result, &id, step))?;
                Ok(())
            })
            .await
    }

    /// Marks a task as ended.
    pub async fn finish(&self, fence: Fence, id: String, outcome: String) -> Result<(), BoxError> {
        let statement = "UPDATE tasks SET done = ?1, outcome = ?2 WHERE id = ?3";
        self.0
            .write_fenced(fence, move |ledger| {
                ledger.execute(statement, (now(), outcome, id))?;
                Ok(())
            })
            .await
    }
}

/// Nanoseconds since 1970.
fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}
