CREATE TABLE IF NOT EXISTS raft_fence_group (resource TEXT PRIMARY KEY, group_key BIGINT NOT NULL)
