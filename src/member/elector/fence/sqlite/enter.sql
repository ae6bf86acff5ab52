INSERT INTO raft_fence (resource, newest) SELECT resource, fence
FROM (SELECT CAST($1 AS TEXT) AS resource, CAST($2 AS BIGINT) AS fence) AS given
WHERE fence - COALESCE((SELECT newest FROM raft_fence WHERE resource = given.resource), 0) <= 274877906944
ON CONFLICT (resource) DO UPDATE SET newest = excluded.newest WHERE raft_fence.newest <= excluded.newest
