-- Describes the sessions that have held row locks long enough to block a write, the likeliest first.
-- Each line begins with the quoted name of a table or an index, as in an error's context, and a tab.
SELECT string_agg(concat('"', named.relname, '"', chr(9), 'session ', pid, ' (', state,
  ') may block writes to ', locked.relname, '. Run SELECT pg_terminate_backend(', pid,
  ') only if a former leader left it'), chr(10) ORDER BY state = 'active', xact_start)
FROM pg_stat_activity JOIN pg_locks USING (pid) JOIN pg_class AS locked ON locked.oid = relation
  JOIN pg_class AS named ON named.oid = ANY (relation || ARRAY(SELECT indexrelid FROM pg_index WHERE indrelid = relation))
WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_xid IS NOT NULL
  AND locked.relkind = 'r' AND mode IN ('RowShareLock', 'RowExclusiveLock')
  AND wait_event_type IS DISTINCT FROM 'Lock' AND xact_start < clock_timestamp() - 2 * interval '{grace_ms}ms'
HAVING count(*) > 0
