//! A SQLite database with fenced writes: once a leader has written, earlier leaders are refused.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hustings::BoxError;
use hustings::elector::{FENCE_WAIT_MAX, Fence};
use rusqlite::{Connection, ErrorCode, Transaction, TransactionBehavior};

/// An open database. Clones share one connection.
#[derive(Debug, Clone)]
pub struct Store(Arc<Mutex<Connection>>);

/// A newer leader has entered the fence. Nothing was written.
#[derive(Debug)]
pub struct StaleFence;

impl std::fmt::Display for StaleFence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a newer leader has written")
    }
}

impl std::error::Error for StaleFence {}

/// The database belongs to another cluster or group. Nothing was written.
#[derive(Debug)]
pub struct WrongGroup;

impl std::fmt::Display for WrongGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the database belongs to another cluster or group")
    }
}

impl std::error::Error for WrongGroup {}

impl Store {
    /// Opens the database, runs the SQL in `tables`, and creates the fence tables.
    pub fn open(path: &Path, tables: &str) -> Result<Store, BoxError> {
        let database = Connection::open(path)?;
        database.busy_timeout(Duration::from_secs(10))?;

        // If two processes switch a new file to WAL at once, SQLite refuses one without waiting.
        let began = std::time::Instant::now();
        while let Err(error) = database.pragma_update(None, "journal_mode", "wal") {
            let is_busy = error.sqlite_error_code() == Some(rusqlite::ErrorCode::DatabaseBusy);
            if !is_busy || began.elapsed() > Duration::from_secs(10) {
                return Err(error.into());
            }
            std::thread::sleep(Duration::from_millis(5));
        }

        // A process that is killed loses nothing; a machine that loses power may lose the last
        // writes. For that, take FULL.
        database.pragma_update(None, "synchronous", "normal")?;

        database.execute_batch(tables)?;
        database.execute(Fence::TABLE_SQL, ())?;
        database.execute(Fence::GROUP_TABLE_SQL, ())?;
        database.busy_timeout(FENCE_WAIT_MAX)?;
        Ok(Store(Arc::new(Mutex::new(database))))
    }

    /// Runs `body` in an unfenced write transaction. An error rolls it back.
    pub async fn write<T: Send + 'static>(
        &self,
        body: impl FnOnce(&Transaction<'_>) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        self.transact(TransactionBehavior::Immediate, body).await
    }

    /// Runs `body` in a read transaction, which does not wait for writers.
    pub async fn read<T: Send + 'static>(
        &self,
        body: impl FnOnce(&Transaction<'_>) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        self.transact(TransactionBehavior::Deferred, body).await
    }

    async fn transact<T: Send + 'static>(
        &self,
        behavior: TransactionBehavior,
        body: impl FnOnce(&Transaction<'_>) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        let database = Arc::clone(&self.0);
        let done = tokio::task::spawn_blocking(move || {
            let mut database = database.lock().unwrap_or_else(PoisonError::into_inner);
            let transaction = database.transaction_with_behavior(behavior)?;
            let value = body(&transaction)?;
            transaction.commit()?;
            Ok(value)
        });
        done.await?
    }

    /// Like [`Store::write`], but first checks `fence` in the same transaction.
    pub async fn write_fenced<T: Send + 'static>(
        &self,
        fence: Fence,
        body: impl FnOnce(&Transaction<'_>) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        self.write(move |transaction| {
            enter(transaction, fence)?;
            body(transaction)
        })
        .await
    }
}

/// Checks the fence's group and token, and records the token. Call it first in a transaction.
pub fn enter(transaction: &Transaction<'_>, fence: Fence) -> Result<(), BoxError> {
    let check = |statement, number: i64, refusal: BoxError| {
        transaction.execute(statement, ("all", number)).map(drop).map_err(|error| {
            if error.to_string().contains("refused by the fence") { refusal } else { error.into() }
        })
    };

    check(Fence::BIND_SQL, fence.group_key(), WrongGroup.into())?;
    check(Fence::ENTER_SQL, fence.as_i64(), StaleFence.into())
}

/// Whether another process held the database for too long. Nothing was written: retry.
pub fn is_busy(error: &BoxError) -> bool {
    let code = error.downcast_ref().and_then(rusqlite::Error::sqlite_error_code);
    code == Some(ErrorCode::DatabaseBusy)
}
