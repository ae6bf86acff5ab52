//! A fenced resource and its options, which the fences of both databases share.

use std::borrow::Cow;
use std::time::Duration;

use super::FenceError;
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
    pub(super) database: Database,
    pub(super) is_shared: bool,
    pub(super) wait_max: Option<Duration>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Database {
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

    /// Sets the time that a statement may wait for a lock in PostgreSQL, from 2 ms to a day, unless
    /// the session has a `lock_timeout`. The transaction may be idle for half of it, and wait for
    /// the resource three times as long. By default, these limits
    /// [follow `tolerate_pauses`](crate::guide::fences#limits). SQLite has its `busy_timeout`.
    #[must_use]
    pub const fn wait_max(mut self, wait_max: Duration) -> FencedResource {
        self.wait_max = Some(wait_max);
        self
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

/// Runs statements in the caller's transaction.
pub(super) trait Fetch {
    async fn fetch(&mut self, statement: String) -> Result<Option<String>, BoxError>;
}
