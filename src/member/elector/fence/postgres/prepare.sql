-- Allows the fence its wait, because a statement cannot change its own timeout. open.sql restores
-- the session's. Returns the facts from which the client decides whether to warn, and whether the
-- fence may create its tables. The short path needs `table`, `key` and `isolation`.
SELECT json_build_object('is_first_fence', coalesce(current_setting('hustings.fences', true), '') = '',
    'has_row_locks', txid_current_if_assigned() IS NOT NULL,
    'has_tables', to_regclass('raft_fence') IS NOT NULL AND to_regclass('raft_fence_group') IS NOT NULL,
    'table', to_regclass('raft_fence')::oid::bigint,
    'key', hashtextextended(convert_from(decode('{resource_hex}', 'hex'), 'UTF8'),
      coalesce((ARRAY[{group_keys}]::bigint[])[1], 0) # to_regclass('raft_fence')::bigint)::text,
    'isolation', current_setting('transaction_isolation'),
    'database', current_database(), 'schema', coalesce(current_schema(), ''),
    'server_started', extract(epoch FROM pg_postmaster_start_time()),
    'now', extract(epoch FROM statement_timestamp()))::text,
  set_config('hustings.own_timeout', current_setting('statement_timeout'), true) AS own_timeout,
  set_config('statement_timeout', (3 * {lock_ms} + 500)::text, true) AS timeout
