-- Replaces limits.sql where an error would cost the caller's transaction. Returns whether the
-- writer has its turn. If it returns no row, it has changed nothing, and the long path must follow.
SELECT pg_try_advisory_xact_lock{lock_suffix}('{turn}')::text,
  set_config('lock_timeout', coalesce(nullif(current_setting('lock_timeout'), '0'), '{lock_ms}'), true) AS lock,
  set_config('idle_in_transaction_session_timeout', '{idle_ms}', true) AS idle,
  set_config('hustings.fences', '{key}={mode}', true) AS fences
WHERE to_regclass('raft_fence') = '{table}' AND to_regclass('raft_fence_group') IS NOT NULL
  AND concat(current_setting('hustings.fences', true), txid_current_if_assigned()) = ''
