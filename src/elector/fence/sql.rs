//! The statements that check a fence in SQLite and PostgreSQL.

use std::time::Duration;

use super::Fence;

macro_rules! fence_table {
    () => {
        "CREATE TABLE IF NOT EXISTS raft_fence (resource TEXT PRIMARY KEY, newest BIGINT NOT NULL)"
    };
}

macro_rules! group_table {
    () => {
        "CREATE TABLE IF NOT EXISTS raft_fence_group \
         (resource TEXT PRIMARY KEY, group_key BIGINT NOT NULL)"
    };
}

impl Fence {
    /// Creates the table of [`ENTER_SQL`](Fence::ENTER_SQL). In PostgreSQL it can fail when several
    /// sessions run it at once: use [`POSTGRES_TABLES_SQL`](Fence::POSTGRES_TABLES_SQL) there.
    pub const TABLE_SQL: &str = fence_table!();

    /// Creates the table of [`BIND_SQL`](Fence::BIND_SQL).
    pub const GROUP_TABLE_SQL: &str = group_table!();

    /// Creates both tables in PostgreSQL, and keeps those that exist. All members may run it at once.
    pub const POSTGRES_TABLES_SQL: &str = concat!(
        // The key of the lock is "hustings" in ASCII.
        "DO $$ BEGIN PERFORM pg_advisory_xact_lock(7527049296041895795); ",
        fence_table!(),
        "; ",
        group_table!(),
        "; END $$"
    );

    /// Binds a resource to the first group that writes to it. Run it just before
    /// [`ENTER_SQL`](Fence::ENTER_SQL), with the same resource name and
    /// [`group_key`](Fence::group_key). If it changes no row, the resource belongs to another
    /// cluster or group: roll back.
    pub const BIND_SQL: &str = "INSERT INTO raft_fence_group (resource, group_key) VALUES ($1, $2) \
        ON CONFLICT (resource) DO UPDATE SET group_key = excluded.group_key \
        WHERE raft_fence_group.group_key = excluded.group_key";

    /// Keeps outdated leaders out of SQLite or PostgreSQL. Run it in the transaction of each write,
    /// before the write. Its parameters are a name for the resource, and [`as_i64`](Fence::as_i64).
    ///
    /// If it changes no row, roll back and stop the work: a newer leader has written, or the fence is
    /// more than [`FENCE_JUMP_MAX`](crate::elector::FENCE_JUMP_MAX) above the stored one.
    ///
    /// It compares numbers only. Without [`BIND_SQL`](Fence::BIND_SQL), two groups that use one
    /// resource name outdate each other. It also locks the resource until the transaction ends, so
    /// in PostgreSQL begin with [`postgres_limits_sql`](Fence::postgres_limits_sql), or a frozen
    /// leader blocks its successor indefinitely. [The guide](crate::guide::guarantees) has the whole
    /// recipe, the errors to retry, and how to reset a wrong fence.
    ///
    /// ```ignore
    /// database.busy_timeout(FENCE_WAIT_MAX)?;
    /// let transaction = database.transaction_with_behavior(TransactionBehavior::Immediate)?;
    /// if transaction.execute(Fence::BIND_SQL, ("orders", fence.group_key()))? == 0 {
    ///     return Err("the orders belong to another group".into());
    /// }
    /// if transaction.execute(Fence::ENTER_SQL, ("orders", fence.as_i64()))? == 0 {
    ///     return Err("the fence is outdated or implausible".into());
    /// }
    /// // The write itself, and then:
    /// transaction.commit()?;
    /// ```
    pub const ENTER_SQL: &str = "INSERT INTO raft_fence (resource, newest) SELECT resource, fence \
        FROM (SELECT CAST($1 AS TEXT) AS resource, CAST($2 AS BIGINT) AS fence) AS given \
        WHERE fence - COALESCE((SELECT newest FROM raft_fence WHERE resource = given.resource), 0) <= 274877906944 \
        ON CONFLICT (resource) DO UPDATE SET newest = excluded.newest WHERE raft_fence.newest <= excluded.newest";

    /// The first statement of a fenced transaction in PostgreSQL. It bounds how long a frozen or
    /// disconnected leader blocks its successor; pass
    /// [`FENCE_WAIT_MAX`](crate::elector::FENCE_WAIT_MAX) unless your writes need longer.
    ///
    /// For this transaction only, PostgreSQL then cancels a statement that takes longer than
    /// `wait_max` (SQLSTATE 57014), and ends the session if the client is idle for half of that
    /// (25P03). Either rolls the transaction back, and it can be retried. The limits apply to a
    /// healthy leader too, so do slow work before the transaction.
    ///
    /// ```
    /// use hustings::elector::{FENCE_WAIT_MAX, Fence};
    ///
    /// assert_eq!(
    ///     Fence::postgres_limits_sql(FENCE_WAIT_MAX),
    ///     "SELECT set_config('statement_timeout', '2000ms', true), \
    ///      set_config('idle_in_transaction_session_timeout', '1000ms', true)"
    /// );
    /// ```
    #[must_use]
    pub fn postgres_limits_sql(wait_max: Duration) -> String {
        // PostgreSQL takes 0 for "no limit", and refuses more than 31 bits.
        let statement_ms = wait_max.as_millis().clamp(2, (1 << 31) - 1);
        let idle_ms = statement_ms / 2;
        format!(
            "SELECT set_config('statement_timeout', '{statement_ms}ms', true), \
             set_config('idle_in_transaction_session_timeout', '{idle_ms}ms', true)"
        )
    }

    /// The number as SQL's signed 64 bits. Numbers beyond 2^63 - 1, which no cluster reaches, are that
    /// number.
    #[must_use]
    pub fn as_i64(self) -> i64 {
        i64::try_from(self.get()).unwrap_or(i64::MAX)
    }
}
