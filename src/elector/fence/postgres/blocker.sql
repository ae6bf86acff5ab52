-- Describes the session that has held row locks the longest, if that is long enough to block a write.
SELECT concat('session ', pid, ' (', state, ', ', extract(epoch FROM clock_timestamp() - xact_start)::bigint,
  ' s) may block writes to ', tables, '. If its leader is gone, run SELECT pg_terminate_backend(', pid,
  '). Lock rows only after the fence')
FROM pg_stat_activity AS other, LATERAL (
  SELECT left(string_agg(DISTINCT relname, ', '), 40) AS tables FROM pg_locks JOIN pg_class ON oid = relation
  WHERE pid = other.pid AND relkind = 'r' AND mode <> 'AccessShareLock') AS locked
WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_xid IS NOT NULL AND tables IS NOT NULL
  AND wait_event_type IS DISTINCT FROM 'Lock' AND xact_start < clock_timestamp() - 2 * interval '{grace_ms}ms'
ORDER BY state = 'active', xact_start LIMIT 1
