INSERT INTO raft_fence_group (resource, group_key) VALUES ($1, $2)
ON CONFLICT (resource) DO UPDATE SET group_key = excluded.group_key
WHERE raft_fence_group.group_key = excluded.group_key
