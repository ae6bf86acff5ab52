-- Describes the sessions that have held row locks long enough to block a write, the likeliest first.
-- Each line begins with the quoted name of a table or an index, as in an error's context, and a tab.
-- Two locks that differ by this token show a transaction of this leader, which may take its time.
SELECT string_agg(concat('"', named.relname, '"', chr(9), 'session ', pid, ' (', state,
  ') may block writes to ', locked.relname, '. Run SELECT pg_terminate_backend(', pid,
  ') only if a former leader left it'), chr(10) ORDER BY state = 'active', xact_start)
FROM pg_stat_activity JOIN pg_locks USING (pid) JOIN pg_class AS locked ON locked.oid = relation
  JOIN pg_class AS named ON named.oid = ANY (relation || ARRAY(SELECT indexrelid FROM pg_index WHERE indrelid = relation))
WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_xid IS NOT NULL
  AND locked.relkind = 'r' AND mode IN ('RowShareLock', 'RowExclusiveLock')
  AND wait_event_type IS DISTINCT FROM 'Lock' AND xact_start < clock_timestamp() - 2 * interval '{grace_ms}ms'
  AND NOT EXISTS (
    WITH held AS (SELECT pid AS holder, classid::bigint << 32 | objid::bigint AS key FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 1)
    SELECT FROM held AS one JOIN held AS other USING (holder)
    WHERE holder = pid AND one.key # other.key IN ({token}::bigint, ~({token}::bigint)))
HAVING count(*) > 0
