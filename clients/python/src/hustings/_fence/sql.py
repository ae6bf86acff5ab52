"""The fence's statements. The files in src/member/elector/fence say what each does."""

from .statements import STATEMENTS

# Templates for `str.format`.
PREPARE = STATEMENTS["postgres/prepare.sql"]
OPEN = STATEMENTS["postgres/open.sql"]
AFTER_BLOCK = STATEMENTS["postgres/after_block.sql"]
CLOSE = STATEMENTS["postgres/close.sql"]
IS_OUTSIDE_SAVEPOINT = STATEMENTS["postgres/is_outside_savepoint.sql"]
BLOCKER = STATEMENTS["postgres/blocker.sql"]
LIMITS = STATEMENTS["postgres/short/limits.sql"]
READY = STATEMENTS["postgres/short/ready.sql"]
TAKE = STATEMENTS["postgres/short/take.sql"]
LATE_LOCKS = STATEMENTS["postgres/short/late_locks.sql"]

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
COUNT_TABLES_SQLITE = (
    "SELECT count(*) FROM sqlite_master WHERE name IN ('raft_fence', 'raft_fence_group')"
)

# Waits on the server, which works alike in a thread, a task and a greenlet.
NAP = "SELECT pg_sleep(0.01)::text"
HAS_WRITTEN = "SELECT 1 WHERE txid_current_if_assigned() IS NOT NULL"

# While this savepoint exists, the fence holds.
MARK = "SAVEPOINT hustings_fence"
UNDO = "ROLLBACK TO SAVEPOINT hustings_fence"
RELEASE = "RELEASE SAVEPOINT hustings_fence"
TAKE_LATE_LOCKS = "MOVE hustings_fence"

# The server reports each change of this setting, which has no effect on an open transaction. It
# reverts when the transaction ends or fails, so the client can see the mark without a round trip.
REPORTED_SETTING = "default_transaction_read_only"
REPORTED_MARK = f"{MARK}; SET LOCAL {REPORTED_SETTING} = on"
