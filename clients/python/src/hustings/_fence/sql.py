"""The fence's statements. The files in src/member/elector/fence say what each does."""

from .statements import STATEMENTS

# Templates for `str.format`.
PREPARE = STATEMENTS["postgres/prepare.sql"]
OPEN = STATEMENTS["postgres/open.sql"]
SHARE = STATEMENTS["postgres/share.sql"]
AFTER_BLOCK = STATEMENTS["postgres/after_block.sql"]
CLOSE = STATEMENTS["postgres/close.sql"]
IS_OUTSIDE_SAVEPOINT = STATEMENTS["postgres/is_outside_savepoint.sql"]
BLOCKER = STATEMENTS["postgres/blocker.sql"]

# Each parameter must occur once, and in order, so that `%s` can replace it.
BIND = STATEMENTS["sqlite/bind.sql"]
STAMP = STATEMENTS["sqlite/stamp.sql"]
ENTER = STATEMENTS["sqlite/enter.sql"]

TABLE = STATEMENTS["table.sql"]
GROUP_TABLE = STATEMENTS["group_table.sql"]
FAIL = STATEMENTS["postgres/fail.sql"]

COUNT_TABLES_POSTGRES = (
    "SELECT num_nonnulls(to_regclass('raft_fence'), to_regclass('raft_fence_group'))"
)
HAS_TABLES = "to_regclass('raft_fence') IS NOT NULL AND to_regclass('raft_fence_group') IS NOT NULL"
COUNT_TABLES_SQLITE = (
    "SELECT count(*) FROM sqlite_master WHERE name IN ('raft_fence', 'raft_fence_group')"
)

# Waits on the server, which works alike in a thread, a task and a greenlet.
NAP = "SELECT pg_sleep(0.01)::text"
HAS_WRITTEN = "SELECT 1 WHERE txid_current_if_assigned() IS NOT NULL"

# This savepoint follows the fence. So while it exists, the fence holds.
MARK = "SAVEPOINT hustings_fence"
UNDO = "ROLLBACK TO SAVEPOINT hustings_fence"
RELEASE = "RELEASE SAVEPOINT hustings_fence"
