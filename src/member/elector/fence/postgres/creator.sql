-- Returns this transaction's id and the table's, if it has created one of the two. It then holds that locked.
SELECT concat(txid_current(), ' ', 'raft_fence'::regclass::bigint) FROM pg_locks
WHERE pid = pg_backend_pid() AND mode = 'AccessExclusiveLock'
  AND relation IN ('raft_fence'::regclass, 'raft_fence_group'::regclass)
