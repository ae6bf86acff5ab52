"""The fence's other statements. A test compares the first four with those of Rust's SQLite fence.

Each parameter occurs once, and in order, so that `%s` can replace it.
"""

TABLE = "CREATE TABLE IF NOT EXISTS raft_fence (resource TEXT PRIMARY KEY, newest BIGINT NOT NULL)"
GROUP_TABLE = """CREATE TABLE IF NOT EXISTS raft_fence_group
(resource TEXT PRIMARY KEY, group_key BIGINT NOT NULL)"""
BIND = """INSERT INTO raft_fence_group (resource, group_key) VALUES ($1, $2)
ON CONFLICT (resource) DO UPDATE SET group_key = excluded.group_key
WHERE raft_fence_group.group_key = excluded.group_key"""
ENTER = """INSERT INTO raft_fence (resource, newest) SELECT resource, fence
FROM (SELECT CAST($1 AS TEXT) AS resource, CAST($2 AS BIGINT) AS fence) AS given
WHERE fence - COALESCE((SELECT newest FROM raft_fence WHERE resource = given.resource), 0)
  <= 274877906944
ON CONFLICT (resource) DO UPDATE SET newest = excluded.newest
WHERE raft_fence.newest <= excluded.newest"""
# Stores the token's stamp, unless another cluster has stored the same token. Run it before ENTER.
STAMP = """INSERT INTO raft_fence_group (resource, group_key) VALUES ('hustings.bootstrap/' || $1, $2)
ON CONFLICT (resource) DO UPDATE SET group_key = excluded.group_key
WHERE raft_fence_group.group_key = excluded.group_key
  OR (raft_fence_group.group_key >> 32) <> (excluded.group_key >> 32)
  OR NOT EXISTS (SELECT 1 FROM raft_fence WHERE resource = $3 AND newest = $4)"""

COUNT_TABLES_POSTGRES = (
    "SELECT num_nonnulls(to_regclass('raft_fence'), to_regclass('raft_fence_group'))"
)
HAS_TABLES = "to_regclass('raft_fence') IS NOT NULL AND to_regclass('raft_fence_group') IS NOT NULL"
COUNT_TABLES_SQLITE = (
    "SELECT count(*) FROM sqlite_master WHERE name IN ('raft_fence', 'raft_fence_group')"
)

# Waits on the server, which works alike in a thread, a task and a greenlet.
NAP = "SELECT pg_sleep(0.01)::text"
HAS_WRITTEN = "SELECT 1 WHERE txid_current_if_assigned() IS NOT NULL"
FAIL = "DO $$ BEGIN RAISE 'hustings: the fence failed, so this transaction must not commit'; END $$"

# This savepoint follows the fence. So while it exists, the fence holds.
MARK = "SAVEPOINT hustings_fence"
UNDO = "ROLLBACK TO SAVEPOINT hustings_fence"
RELEASE = "RELEASE SAVEPOINT hustings_fence"

# The opening statement of a new shared transaction that need not wait or store anything, at a
# fraction of its cost. If this returns no row, that statement must follow.
SHARE = """SELECT set_config('statement_timeout', '{statement_ms}', true),
  set_config('idle_in_transaction_session_timeout', '{idle_ms}', true),
  set_config('hustings.fences', key || '=shared', true), pg_advisory_xact_lock_shared((~key) # {token})::text,
  set_config('hustings.scopes', jsonb_build_object('{resource_hex}',
    ARRAY[current_setting('session_authorization'), current_setting('role'), current_setting('search_path')]::text)::text, true)
FROM (SELECT hashtextextended(resource, (ARRAY[{group_keys}]::bigint[])[1] # 'raft_fence'::regclass::bigint) AS key
  FROM raft_fence JOIN raft_fence_group USING (resource)
  WHERE resource = convert_from(decode('{resource_hex}', 'hex'), 'UTF8') COLLATE "default"
    AND newest = {token} AND group_key = ANY (ARRAY[{group_keys}]::bigint[])
    AND ({stamp} IS NULL OR {stamp} = (SELECT group_key FROM raft_fence_group
      WHERE resource = 'hustings.bootstrap/' || convert_from(decode('{resource_hex}', 'hex'), 'UTF8') COLLATE "default"))
  OFFSET 0) AS entered
WHERE pg_try_advisory_xact_lock_shared(~key)"""
