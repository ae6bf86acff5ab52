INSERT INTO raft_fence_group (resource, group_key) VALUES ('hustings.bootstrap/' || $1, $2)
ON CONFLICT (resource) DO UPDATE SET group_key = excluded.group_key
WHERE raft_fence_group.group_key = excluded.group_key
  OR (raft_fence_group.group_key >> 32) <> (excluded.group_key >> 32)
  OR NOT EXISTS (SELECT 1 FROM raft_fence WHERE resource = $3 AND newest = $4)
