//! Fences a transaction of the application's own database driver.

use std::borrow::Cow;
use std::panic::Location;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::{FenceError, postgres, sqlite};
use crate::host::heap::boxed;
use crate::host::logging;
use crate::member::elector::{BoxError, FenceRefusal, Leadership};

/// Data in PostgreSQL or SQLite that only the newest leader may write.
///
/// Begin each transaction that writes with [`fence`](Self::fence), and commit one before the first
/// read. hustings depends on no database driver, so you pass a function that runs one statement.
/// With sqlx:
///
/// ```ignore
/// const ORDERS: FencedResource = FencedResource::postgres("orders");
///
/// async fn fetch(tx: &mut PgTransaction<'_>, sql: String) -> sqlx::Result<Option<String>> {
///     let rows = sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).fetch_all(&mut **tx).await?;
///     rows.first().map(|row| sqlx::Row::try_get(row, 0)).transpose()
/// }
///
/// let mut tx = ORDERS.fence(&lead, pool.begin().await?, fetch).await?;
/// sqlx::query("INSERT INTO orders VALUES (1)").execute(&mut *tx).await?;
/// tx.commit().await?;
/// ```
///
/// [Fenced writes](crate::guide::fences) has that function for tokio-postgres and rusqlite.
#[derive(Debug, Clone)]
pub struct FencedResource {
    pub(super) name: Cow<'static, str>,
    database: Database,
    pub(super) is_shared: bool,
    pub(super) wait_max: Option<Duration>,
}

#[derive(Debug, Clone, Copy)]
enum Database {
    Postgres,
    Sqlite,
}

impl FencedResource {
    /// A resource in PostgreSQL. You choose the name, which may be any text.
    #[must_use]
    pub const fn postgres(name: &'static str) -> FencedResource {
        FencedResource::new(name, Database::Postgres)
    }

    /// A resource in SQLite. You choose the name, which may be any text.
    #[must_use]
    pub const fn sqlite(name: &'static str) -> FencedResource {
        FencedResource::new(name, Database::Sqlite)
    }

    const fn new(name: &'static str, database: Database) -> FencedResource {
        FencedResource { name: Cow::Borrowed(name), database, is_shared: false, wait_max: None }
    }

    /// Replaces the name with one that is known only at run time, such as a tenant's.
    #[must_use]
    pub fn named(self, name: impl Into<String>) -> FencedResource {
        FencedResource { name: Cow::Owned(name.into()), ..self }
    }

    /// Lets the transaction run beside other shared ones. Use it for writes that do not depend on
    /// what the transaction reads. An attempt's first transaction is still exclusive, and SQLite
    /// always has one writer.
    #[must_use]
    pub const fn shared(mut self) -> FencedResource {
        self.is_shared = true;
        self
    }

    /// Sets the time that a statement may take in PostgreSQL, from 2 ms to a day. The transaction
    /// may be idle for half of it. By default, both limits
    /// [follow `tolerate_pauses`](crate::guide::fences#limits). SQLite has its `busy_timeout`.
    #[must_use]
    pub const fn wait_max(mut self, wait_max: Duration) -> FencedResource {
        self.wait_max = Some(wait_max);
        self
    }

    /// Locks the resource in `transaction`, checks the token and the lease, and returns the
    /// transaction for your writes.
    ///
    /// An attempt's first call in a database creates the fence's tables if they are missing. So does
    /// its first call for a resource in another schema. If a later call's search path has no fence,
    /// it uses that of the resource's first call, so make that with the same path in each attempt.
    /// If a migration has dropped the tables, the call is refused.
    ///
    /// An attempt that ends after this call can still commit. Its retry waits for that commit.
    ///
    /// `fetch` runs a statement without parameters, and returns the first column of its first row,
    /// which is text. Return the driver's error as it is.
    ///
    /// # Errors
    /// The transaction is dropped, which rolls it back. Return the [`FenceError`] from the job, the
    /// step or the work.
    ///
    /// # Cancel safety
    /// Not cancel safe: dropping the future drops the transaction, which rolls it back.
    #[track_caller]
    pub fn fence<T, E: Into<BoxError>>(
        &self,
        lead: &Leadership,
        transaction: T,
        fetch: impl AsyncFnMut(&mut T, String) -> Result<Option<String>, E>,
    ) -> impl Future<Output = Result<T, FenceError>> {
        // An `async fn` cannot track its caller.
        self.fence_from(Location::caller(), lead, transaction, fetch)
    }

    async fn fence_from<T, E: Into<BoxError>>(
        &self,
        caller: &'static Location<'static>,
        lead: &Leadership,
        transaction: T,
        fetch: impl AsyncFnMut(&mut T, String) -> Result<Option<String>, E>,
    ) -> Result<T, FenceError> {
        let mut connection = Connection { transaction, fetch };
        match self.database {
            Database::Postgres => postgres::fence(self, lead, caller, &mut connection).await?,
            Database::Sqlite => sqlite::fence(self, lead, &mut connection).await?,
        }

        // The tables may have lost a newer token, and attempts share theirs. A successor or a retry
        // that starts after this check waits for the lock.
        if !lead.holds_lease() {
            return Err(FenceError::Ended(lead.loss_cause()));
        }
        Ok(connection.transaction)
    }

    /// Like [`fence`](Self::fence), for a driver that blocks the thread, such as rusqlite.
    ///
    /// # Errors
    /// Those of [`fence`](Self::fence).
    #[track_caller]
    pub fn fence_blocking<T, E: Into<BoxError>>(
        &self,
        lead: &Leadership,
        transaction: T,
        mut fetch: impl FnMut(&mut T, String) -> Result<Option<String>, E>,
    ) -> Result<T, FenceError> {
        let fetch = async |transaction: &mut T, statement| fetch(transaction, statement);
        let fenced = pin!(self.fence(lead, transaction, fetch));
        match fenced.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result,
            Poll::Pending => unreachable!("the fence awaits nothing but `fetch`"),
        }
    }

    /// The name in a form that no statement can take for SQL.
    pub(super) fn hex_name(&self) -> String {
        self.name.bytes().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Logs that this call has created the tables, which only an attempt's first call should.
    pub(super) fn log_creation(&self, is_first_call: bool) {
        let created = format!(
            "the tables raft_fence and raft_fence_group were missing, and have been created for {:?}",
            self.name
        );

        if is_first_call {
            logging::log_and_wait(
                move || tracing::info!(target: "hustings::election", "{created}"),
            );
        } else {
            let advice = "If a migration dropped them, a former leader may write";
            logging::warn_at_start(&format!("{created}. {advice}"));
        }
    }

    pub(super) fn refused(&self, lead: &Leadership, reason: FenceRefusal) -> FenceError {
        FenceError::Refused { resource: self.name.to_string(), fence: lead.fence(), reason }
    }
}

/// The caller's transaction, with the function that runs a statement in it.
struct Connection<T, F> {
    transaction: T,
    fetch: F,
}

/// Runs statements in the caller's transaction.
pub(super) trait Fetch {
    async fn fetch(&mut self, statement: String) -> Result<Option<String>, BoxError>;
}

impl<T, E, F> Fetch for Connection<T, F>
where
    E: Into<BoxError>,
    F: AsyncFnMut(&mut T, String) -> Result<Option<String>, E>,
{
    async fn fetch(&mut self, statement: String) -> Result<Option<String>, BoxError> {
        boxed(|| (self.fetch)(&mut self.transaction, statement)).await.map_err(Into::into)
    }
}
