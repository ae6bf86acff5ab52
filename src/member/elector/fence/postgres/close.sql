-- Python and Node: ends a shared block with its late locks. From here to the commit, a successor
-- that uses the SQL recipe waits too.
SELECT CASE
  WHEN strpos(coalesce(current_setting('hustings.fences', true), ''), key::text) = 0 THEN 'broken'
  WHEN NOT EXISTS (SELECT FROM raft_fence WHERE resource = fenced AND newest = {token}) THEN 'outdated'
  WHEN pg_advisory_xact_lock_shared(key) IS NULL THEN 'broken'
  WHEN EXISTS (SELECT FROM raft_fence WHERE resource = fenced AND newest = {token} FOR SHARE) THEN 'held'
  ELSE 'outdated' END
FROM (SELECT convert_from(decode('{resource_hex}', 'hex'), 'UTF8') COLLATE "default" AS fenced) AS given,
  hashtextextended(fenced, coalesce((ARRAY[{group_keys}]::bigint[])[1], 0) # 'raft_fence'::regclass::bigint) AS key
