//! The statements for an application that checks the fencing token itself.

use std::time::Duration;

use crate::member::elector::{FENCE_JUMP_MAX, Fence};

/// An SQL condition that holds if `$check` does, and otherwise fails with `$reason` in its error.
///
/// PostgreSQL and SQLite share no function that raises an error. The text is no JSON path, which
/// SQLite reports, and no number, which PostgreSQL reports. Neither needs a constraint on the table.
macro_rules! or_refuse {
    ($check:literal, $reason:literal) => {
        concat!(
            "(SELECT CAST(COALESCE(CAST('0' AS JSON) ->> refusal, refusal) AS BIGINT) IS NULL \
             FROM (SELECT CASE WHEN ",
            $check,
            " THEN NULL ELSE '$ refused by the fence: ",
            $reason,
            "' END AS refusal) AS checked)"
        )
    };
}

impl Fence {
    /// SQL that creates the table for [`ENTER_SQL`](Fence::ENTER_SQL). In PostgreSQL it can fail
    /// when several sessions run it at once: use
    /// [`POSTGRES_TABLES_SQL`](Fence::POSTGRES_TABLES_SQL) there.
    pub const TABLE_SQL: &str = include_str!("table.sql").trim_ascii_end();

    /// SQL that creates the table for [`BIND_SQL`](Fence::BIND_SQL).
    pub const GROUP_TABLE_SQL: &str = include_str!("group_table.sql").trim_ascii_end();

    /// SQL that creates the fencing tables `raft_fence` and `raft_fence_group` in PostgreSQL, if
    /// missing. All members may run it at once. If both exist, it needs no privilege to create any.
    ///
    /// It finds the tables on the search path, as the other statements do. If it finds only one, it
    /// creates the other in the same schema.
    // The key of the lock is "hustings" in ASCII.
    pub const POSTGRES_TABLES_SQL: &str = "DO $$ DECLARE home text; BEGIN \
          IF to_regclass('raft_fence') IS NULL OR to_regclass('raft_fence_group') IS NULL THEN \
            PERFORM pg_advisory_xact_lock(7527049296041895795); \
            SELECT relnamespace::regnamespace || '.' INTO home FROM pg_class \
              WHERE oid IN (to_regclass('raft_fence'), to_regclass('raft_fence_group')); \
            EXECUTE concat('CREATE TABLE IF NOT EXISTS ', home, \
              'raft_fence (resource TEXT PRIMARY KEY, newest BIGINT NOT NULL)'); \
            EXECUTE concat('CREATE TABLE IF NOT EXISTS ', home, \
              'raft_fence_group (resource TEXT PRIMARY KEY, group_key BIGINT NOT NULL)'); \
          END IF; \
        END $$";

    /// SQL that binds a resource to the first group that writes to it. Run it just before
    /// [`ENTER_SQL`](Fence::ENTER_SQL), with the same resource name and
    /// [`group_key`](Fence::group_key). If the resource belongs to another cluster or group, it
    /// fails as that statement does.
    pub const BIND_SQL: &str = concat!(
        "INSERT INTO raft_fence_group (resource, group_key) VALUES ($1, $2) \
         ON CONFLICT (resource) DO UPDATE SET group_key = excluded.group_key WHERE ",
        or_refuse!(
            "raft_fence_group.group_key = excluded.group_key",
            "the resource belongs to another cluster or group"
        )
    );

    /// SQL that checks and stores the fence, in PostgreSQL or in SQLite 3.38 or later. Run it before
    /// each write, in the same transaction. Its parameters are a resource name and
    /// [`as_i64`](Fence::as_i64).
    ///
    /// Prefer [`FencedResource`](super::FencedResource), which also refuses an ended attempt.
    ///
    /// Also commit it once before the work's first read. Until then the former leader can still
    /// write, and so complete a job that you have just read as open.
    ///
    /// It fails if a newer leader has written, or if the fence is more than
    /// [`FENCE_JUMP_MAX`](crate::elector::FENCE_JUMP_MAX) above the stored one. The error's text then
    /// contains `refused by the fence`, and PostgreSQL's code is 22P02. Roll back, and stop the work.
    ///
    /// It compares numbers only. Without [`BIND_SQL`](Fence::BIND_SQL), two groups that use one
    /// resource name lock each other out. It also locks the resource until the transaction ends, so
    /// in PostgreSQL begin with [`postgres_limits_sql`](Fence::postgres_limits_sql) and
    /// [`postgres_lock_sql`](Fence::postgres_lock_sql), or a frozen leader blocks its successor
    /// indefinitely. The manual has [the whole recipe](crate::guide::fences#fence-a-postgresql-write),
    /// and says how to [reset a wrong fence](crate::guide::fences#reset-a-fence).
    pub const ENTER_SQL: &str = concat!(
        "INSERT INTO raft_fence (resource, newest) SELECT resource, fence \
         FROM (SELECT CAST($1 AS TEXT) AS resource, CAST($2 AS BIGINT) AS fence) AS given WHERE ",
        or_refuse!(
            "fence - COALESCE((SELECT newest FROM raft_fence WHERE resource = given.resource), 0) \
             <= 274877906944",
            "the token is too far above the stored one"
        ),
        " ON CONFLICT (resource) DO UPDATE SET newest = excluded.newest WHERE ",
        or_refuse!("raft_fence.newest <= excluded.newest", "a newer leader has written")
    );

    /// The first statement of a fenced transaction in PostgreSQL. It bounds how long a frozen or
    /// disconnected leader blocks its successor; pass
    /// [`FENCE_WAIT_MAX`](crate::elector::FENCE_WAIT_MAX) unless your writes need longer.
    ///
    /// For this transaction only, PostgreSQL then cancels a statement that takes longer than
    /// `wait_max` (SQLSTATE 57014), and ends the session if the client is idle for half of that
    /// (25P03). Either rolls the transaction back, and it can be retried. The limits apply to a
    /// healthy leader too, so do slow work before the transaction.
    ///
    /// Neither limit ends a session whose client froze in the middle of an exchange, such as a
    /// `COPY` or asyncpg's preparation of a statement. So run
    /// [`postgres_lock_sql`](Fence::postgres_lock_sql) next.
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
        let statement_ms = timeout_ms(wait_max);
        let idle_ms = statement_ms / 2;
        format!(
            "SELECT set_config('statement_timeout', '{statement_ms}ms', true), \
             set_config('idle_in_transaction_session_timeout', '{idle_ms}ms', true)"
        )
    }

    /// The second statement of a fenced transaction in PostgreSQL. It locks the resource, and ends
    /// the session of a former leader that holds it. Pass the same `wait_max` as to
    /// [`postgres_limits_sql`](Fence::postgres_limits_sql). The statement's parameters are the
    /// resource name, [`group_key`](Fence::group_key) and [`as_i64`](Fence::as_i64).
    ///
    /// It ends a session only if that session locked the same resource with this statement, under a
    /// lower token of the same group, in a transaction older than half of `wait_max`. Otherwise it
    /// waits for the lock. If that times out (SQLSTATE 57014), retry the transaction. Leaders that
    /// connect as one role need no further privilege.
    ///
    /// On PostgreSQL 17 and later, it also limits this transaction to twice `wait_max` (25P04).
    /// [The guide](crate::guide::fences#fence-a-postgresql-write) has the whole recipe.
    #[must_use]
    pub fn postgres_lock_sql(wait_max: Duration) -> String {
        let grace_ms = timeout_ms(wait_max) / 2;
        // PostgreSQL ignores a statement timeout that is not below the transaction's.
        let transaction_ms = timeout_ms(wait_max.saturating_mul(2));

        // An uncommitted row is invisible, but `pg_locks` is not. So the holder of the lock `key`
        // publishes its token as a second lock, `key XOR token`. Both end with the transaction, so
        // they never mark a pooled session that has moved on. The grace period leaves a running
        // client alone, whose transaction could end between the check and the signal. The table's
        // OID separates schemas.
        format!(
            "SELECT CASE WHEN current_setting('transaction_timeout', true) IS NOT NULL \
               THEN set_config('transaction_timeout', '{transaction_ms}ms', true) END, \
             CASE WHEN NOT pg_try_advisory_xact_lock(key) THEN ( \
               SELECT pg_terminate_backend(pid) FROM pg_locks JOIN pg_stat_activity USING (pid), \
               LATERAL (SELECT (classid::bigint << 32 | objid::bigint) # key AS held) AS decoded \
               WHERE locktype = 'advisory' AND objsubid = 1 AND granted \
               AND datname = current_database() AND xact_start < now() - interval '{grace_ms}ms' \
               GROUP BY pid HAVING bool_or(held = 0) \
               AND bool_or(held BETWEEN greatest(1, token - {FENCE_JUMP_MAX}) AND token - 1) \
             ) END, \
             pg_advisory_xact_lock(key), pg_advisory_xact_lock(key # token) \
             FROM (SELECT hashtextextended($1::text, $2::bigint # 'raft_fence'::regclass::bigint) AS key, \
               $3::bigint AS token) AS given"
        )
    }

    /// Returns the token as an SQL `BIGINT`. Saturates at 2^63 - 1, which no cluster reaches.
    #[must_use]
    pub fn as_i64(self) -> i64 {
        i64::try_from(self.get()).unwrap_or(i64::MAX)
    }
}

/// Clamps a timeout for PostgreSQL, which reads 0 as "no limit" and refuses more than 31 bits.
fn timeout_ms(timeout: Duration) -> u128 {
    timeout.as_millis().clamp(2, (1 << 31) - 1)
}
