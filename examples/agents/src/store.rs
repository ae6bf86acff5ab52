//! A database that lets nobody write who leads no more.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hustings::BoxError;
use hustings::elector::{FENCE_WAIT_MAX, Fence};
use rusqlite::{Connection, ErrorCode, Transaction, TransactionBehavior};

/// A database file, open. Clones are the same connection.
#[derive(Debug, Clone)]
pub struct Store(Arc<Mutex<Connection>>);

/// Somebody newer leads. Nothing was written.
#[derive(Debug)]
pub struct Outdated;

impl std::fmt::Display for Outdated {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a newer leader has written")
    }
}

impl std::error::Error for Outdated {}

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
    /// Opens a file with these tables, and those of the fences.
    pub fn open(path: &Path, tables: &str) -> Result<Store, BoxError> {
        let database = Connection::open(path)?;
        database.busy_timeout(Duration::from_secs(10))?;
        // If two processes switch a new file at once, SQLite refuses one without waiting.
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

    /// Everything that `act` does, or nothing of it.
    pub async fn write<T: Send + 'static>(
        &self,
        act: impl FnOnce(&Transaction<'_>) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        self.transact(TransactionBehavior::Immediate, act).await
    }

    /// Looks something up. It waits for nobody who writes.
    pub async fn read<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&Transaction<'_>) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        self.transact(TransactionBehavior::Deferred, ask).await
    }

    async fn transact<T: Send + 'static>(
        &self,
        behavior: TransactionBehavior,
        act: impl FnOnce(&Transaction<'_>) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        let database = Arc::clone(&self.0);
        let done = tokio::task::spawn_blocking(move || {
            let mut database = database.lock().unwrap_or_else(PoisonError::into_inner);
            let transaction = database.transaction_with_behavior(behavior)?;
            let told = act(&transaction)?;
            transaction.commit()?;
            Ok(told)
        });
        done.await?
    }

    /// The same for a leader: its fence is checked in the transaction of the write.
    pub async fn write_as<T: Send + 'static>(
        &self,
        fence: Fence,
        act: impl FnOnce(&Transaction<'_>) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        self.write(move |transaction| {
            enter(transaction, fence)?;
            act(transaction)
        })
        .await
    }
}

/// The first statements of a leader's transaction.
pub fn enter(transaction: &Transaction<'_>, fence: Fence) -> Result<(), BoxError> {
    if transaction.execute(Fence::BIND_SQL, ("all", fence.group_key()))? == 0 {
        return Err(WrongGroup.into());
    }
    match transaction.execute(Fence::ENTER_SQL, ("all", fence.as_i64()))? {
        0 => Err(Outdated.into()),
        _ => Ok(()),
    }
}

/// Whether another process held the database for too long. Nothing was written: retry.
pub fn is_busy(error: &BoxError) -> bool {
    let code = error.downcast_ref().and_then(rusqlite::Error::sqlite_error_code);
    code == Some(ErrorCode::DatabaseBusy)
}
