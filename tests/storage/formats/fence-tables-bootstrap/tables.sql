BEGIN TRANSACTION;
CREATE TABLE raft_fence (resource TEXT PRIMARY KEY, newest BIGINT NOT NULL);
INSERT INTO "raft_fence" VALUES('orders',1);
CREATE TABLE raft_fence_group
(resource TEXT PRIMARY KEY, group_key BIGINT NOT NULL);
INSERT INTO "raft_fence_group" VALUES('orders',4287676800676651889);
INSERT INTO "raft_fence_group" VALUES('hustings.bootstrap/orders',6580597746);
COMMIT;
