-- Returns this transaction's id if it has created one of the tables, which it then holds locked.
SELECT txid_current()::text FROM pg_locks
WHERE pid = pg_backend_pid() AND mode = 'AccessExclusiveLock'
  AND relation IN ('raft_fence'::regclass, 'raft_fence_group'::regclass)
