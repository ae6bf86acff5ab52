// The fence's statements. A test compares them with those of Python and Rust.

export const POSTGRES_TABLES = `DO $$ DECLARE home text; BEGIN
  IF to_regclass('raft_fence') IS NULL OR to_regclass('raft_fence_group') IS NULL THEN
    PERFORM pg_advisory_xact_lock(7527049296041895795);
    SELECT relnamespace::regnamespace || '.' INTO home FROM pg_class
      WHERE oid IN (to_regclass('raft_fence'), to_regclass('raft_fence_group'));
    EXECUTE concat('CREATE TABLE IF NOT EXISTS ', home,
      'raft_fence (resource TEXT PRIMARY KEY, newest BIGINT NOT NULL)');
    EXECUTE concat('CREATE TABLE IF NOT EXISTS ', home,
      'raft_fence_group (resource TEXT PRIMARY KEY, group_key BIGINT NOT NULL)');
  END IF;
END $$`;

export const limits = (statementMs: number, idleMs: number) =>
  `SELECT set_config('statement_timeout', '${statementMs}ms', true),
set_config('idle_in_transaction_session_timeout', '${idleMs}ms', true)`;

export const lock = (transactionMs: number, idleMs: number) => `SELECT
  CASE WHEN current_setting('transaction_timeout', true) IS NOT NULL
    THEN set_config('transaction_timeout', '${transactionMs}ms', true) END,
  CASE WHEN NOT pg_try_advisory_xact_lock(key) THEN (
    SELECT pg_terminate_backend(pid) FROM pg_locks JOIN pg_stat_activity USING (pid),
      LATERAL (SELECT (classid::bigint << 32 | objid::bigint) # key AS held) AS decoded
    WHERE locktype = 'advisory' AND objsubid = 1 AND granted
      AND datname = current_database() AND xact_start < now() - interval '${idleMs}ms'
    GROUP BY pid HAVING bool_or(held = 0)
      AND bool_or(held BETWEEN greatest(1, token - 274877906944) AND token - 1)
  ) END,
  pg_advisory_xact_lock(key), pg_advisory_xact_lock(key # token)
FROM (SELECT hashtextextended($1::text, $2::bigint # 'raft_fence'::regclass::bigint) AS key,
  $3::bigint AS token) AS given`;

export const BIND = `INSERT INTO raft_fence_group (resource, group_key) VALUES ($1, $2)
ON CONFLICT (resource) DO UPDATE SET group_key = excluded.group_key
WHERE raft_fence_group.group_key = excluded.group_key`;

export const ENTER = `INSERT INTO raft_fence (resource, newest) SELECT resource, fence
FROM (SELECT CAST($1 AS TEXT) AS resource, CAST($2 AS BIGINT) AS fence) AS given
WHERE fence - COALESCE((SELECT newest FROM raft_fence WHERE resource = given.resource), 0)
  <= 274877906944
ON CONFLICT (resource) DO UPDATE SET newest = excluded.newest
WHERE raft_fence.newest <= excluded.newest`;

// BIND and ENTER for a row that is already right. They change nothing, so they do not conflict with
// the snapshot of another job. The row lock still fails on a snapshot that misses a newer token.
export const IS_BOUND = "SELECT 1 FROM raft_fence_group WHERE resource = $1 AND group_key = $2";
export const HOLD =
  "SELECT 1 FROM raft_fence WHERE resource = $1 AND newest = $2 FOR NO KEY UPDATE";

// A savepoint writes and locks rows under a transaction id of its own.
export const IS_OUTSIDE_SAVEPOINT = `SELECT 1 FROM raft_fence WHERE resource = $1
AND (txid_current() & 4294967295)::text IN (xmin::text, xmax::text)`;

export const FAIL =
  "DO $$ BEGIN RAISE 'hustings: the fence failed, so this transaction must not commit'; END $$";

// This savepoint follows the fence. So while it exists, the fence holds.
export const MARK = "SAVEPOINT hustings_fence";
export const UNDO = "ROLLBACK TO SAVEPOINT hustings_fence";
export const RELEASE = "RELEASE SAVEPOINT hustings_fence";

// The two times are equal in a transaction's first statement. Only a recent pg tracks this itself.
export const IS_IN_TRANSACTION = "SELECT 1 WHERE transaction_timestamp() <> statement_timestamp()";
