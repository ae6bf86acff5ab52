-- Python and Node: a savepoint writes and locks rows under a transaction id of its own.
SELECT CASE WHEN
  EXISTS (SELECT FROM raft_fence WHERE resource = convert_from(decode('{resource_hex}', 'hex'), 'UTF8') COLLATE "default"
    AND (txid_current() & 4294967295)::text IN (xmin::text, xmax::text))
  OR (SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'transactionid') = 1
  THEN 'held' ELSE 'savepoint' END
