"""A leader's claim to a resource: the fencing token and the time limits of one fenced call.

A claim fills in and runs the statements of sql.py, and converts the refusals that they
raise. A *block* is the body of `with transaction(...)`. An *entry* records a call of `enter` by
this attempt, with the `Facts` that it saw about the database and the fence's tables.
"""

import contextlib
import functools
import os
import re
import time
from collections.abc import Iterator

from .._errors import HustingsError, explain, log
from .._leadership import BaseLeadership
from .._lease import Attempt, Blocker, Lease
from . import sql
from .driver import Driver, broken_error, savepoint_error, sqlstate
from .entries import entries_of
from .identity import identity_of
from .short import ShortPath, statements_for
from .tables import Facts

# A transaction waits for the resource this many times as long as for any other lock.
WAITS = 3
_NO_TABLE = "42P01"
# Those of statement_timeout and lock_timeout.
TIMED_OUT = "57014"
LOCK_TIMED_OUT = "55P03"
_TOLERANCE_DEFAULT = 2
_OUTDATED = (
    "a newer leader has written, or the token is implausible. If this cluster is new, reset the "
    "table raft_fence"
)
_REFUSALS = {
    "outdated": _OUTDATED,
    "implausible": _OUTDATED,
    "wrong_group": "it belongs to another cluster or group. Use another resource name, or after a "
    "renaming delete its row in the table raft_fence_group",
    "other_cluster": "another cluster of the same name has written with the same token, as in a "
    "blue/green deploy. Stop one of the two. If the data directories were wiped, reset the table "
    "raft_fence",
    "no_tables": "the table raft_fence or raft_fence_group is missing or was replaced since this "
    "attempt entered this database. Keep migrations away from both, and on the search path",
}
_CREATED = "the tables raft_fence and raft_fence_group were missing, and have been created for %r"
_CREATION_ADVICE = (
    "If a migration dropped them, a former leader may write. On a first use, call `enter` before "
    "the first transaction"
)


class _DefaultWait(float):
    """Tells the default from the same number passed explicitly, which no pause extends."""


DEFAULT_WAIT_MAX: float = _DefaultWait(2.0)


class FenceRefused(HustingsError):
    """A newer leader or another group has the resource. Let it propagate out of the work."""


class Restart(Exception):
    """The caller must roll back, and open the claim again in a new transaction.

    A first try has timed out, or has missed the tables that this attempt has entered. The second
    waits longer, and tells a first use from a loss of the tables.
    """


class Claim:
    def __init__(
        self,
        resource: str,
        lead: BaseLeadership | None,
        wait_max: float,
        shared: bool = False,
        *,
        is_enter: bool = False,
    ) -> None:
        self.resource = resource
        self.is_shared = shared
        self._is_enter = is_enter
        # The short path, if that has taken the fence.
        self.taken_by: ShortPath | None = None
        # The seconds for which the short path has waited, once it has been tried.
        self._waited: float | None = None
        self._misses_tables = False
        # The id of the `raft_fence` that this call uses, if that is not on the search path.
        self._entered_table = 0
        self._facts: Facts | None = None
        self._token, self._group_keys, self._stamp = identity_of(lead)
        self._lease = None if lead is None else lead._lease
        self._entries = entries_of(self._lease)
        # An `enter` that runs beside this call may create the tables after this call has missed them.
        self._earlier_entries = len(self._entries.databases)

        self.wait_max = wait_max
        self.has_default_limits = isinstance(wait_max, _DefaultWait)
        self._pause = _tolerated_pause(self._lease) if self.has_default_limits else 0

    @property
    def lock_max(self) -> float:
        return self.wait_max + self._pause

    @property
    def idle_max(self) -> float:
        return self.wait_max / 2 + self._pause

    async def enter(self, driver: Driver) -> None:
        """Commits an empty fenced transaction in PostgreSQL."""
        is_first = not self._entries.has_entered(self.resource)
        if self._misses_tables:
            async with driver.transaction():
                await self.open(driver, is_new=True)
        else:
            async with self._entering(driver):
                with self._refusing():
                    prepare = self._fill(sql.PREPARE)
                    self._facts = Facts.parse(await driver.commit_at_once(prepare, self._opening()))
            self.confirm_lease()

        if is_first:
            await self._report_blockers(driver)

    def record_entry(self) -> None:
        """Call it once `enter` has committed."""
        if self._facts is not None:
            self._entries.databases.record(self._facts, self.resource)
        self.record_key()

    def record_key(self) -> None:
        """Opens the short path to later calls. Call it once the token is committed.

        A shared block declares its cursor before it takes the fence, and that must see the token.
        """
        if self._facts is not None and self._facts.has_tables:
            self._entries.record_key(self.resource, self._facts)

    async def create_tables(self, driver: Driver) -> None:
        """Serves `enter` in SQLite and in a test case, whose transactions never create them."""
        count = sql.COUNT_TABLES_POSTGRES if driver.is_postgres else sql.COUNT_TABLES_SQLITE
        if await driver.fetch(count) != "2":
            await driver.execute(sql.TABLE)
            await driver.execute(sql.GROUP_TABLE)
            log.info(_CREATED, self.resource)

    def short_path(self, driver: Driver, *, is_new: bool) -> ShortPath | None:
        """Returns None unless this attempt has stored its token, and this call has not tried yet."""
        known = self._entries.key_of(self.resource)
        is_possible = self._group_keys and driver.joins_statements and driver.has_advisory_locks()
        if known is None or self._waited is not None or not is_possible:
            return None

        identity = (self._token, tuple(self._group_keys), self._stamp)
        own = statements_for(self.resource, *known, *identity, self.is_shared, *self._limits_ms())
        is_at_once = is_new and not self._entries.has_missed_path
        return ShortPath(own, self.is_shared, is_new, is_at_once)

    async def take(self, driver: Driver, path: ShortPath, rewrites: bool = False) -> bool:
        """Like `open`, by the short path. If it returns false, call `open`."""
        began = time.monotonic()
        try:
            is_taken = await path.take(driver, rewrites)
        except Exception as error:
            code = sqlstate(error)
            has_timed_out = code in (TIMED_OUT, LOCK_TIMED_OUT) and "user request" not in str(error)
            if not path.is_new or not (has_timed_out or code == _NO_TABLE):
                raise

            self._misses_tables = code == _NO_TABLE
            self._waited = time.monotonic() - began
            raise Restart from None

        self._waited = time.monotonic() - began
        if is_taken:
            self.taken_by = path
            self.confirm_lease()
        return is_taken

    async def open(self, driver: Driver, *, is_new: bool, rewrites: bool = False) -> None:
        """Locks the resource until the transaction ends, and stores the token or refuses it.

        `is_new`: the transaction has run no statement. `rewrites`: above READ COMMITTED, raise
        40001 if the snapshot misses another such block that has committed during the wait.
        """
        if not driver.has_advisory_locks():
            await self._store_token(driver)
            self.confirm_lease()
            return

        creates = await self._prepare(driver)
        async with self._entering(driver):
            statement = self._opening(rewrites, creates)
            if is_new and self.is_shared and driver.undoes_blocks:
                statement += f"; {sql.MARK}"
            with self._refusing():
                await driver.execute(statement)

        if creates:
            self._log_creation()
        if creates and self._is_enter:
            self._facts = Facts.parse(await driver.fetch(self._fill(sql.PREPARE)))
        self.confirm_lease()

    async def close(self, driver: Driver) -> None:
        """Checks a shared block's token again, and holds it until the commit."""
        if self.taken_by is not None:
            with self._refusing():
                await driver.execute(sql.TAKE_LATE_LOCKS)
        else:
            await self._check_after_block(driver, sql.CLOSE)

    async def verify_no_savepoint(self, driver: Driver) -> None:
        """Asks the server, after the token's row was locked, if the library cannot tell."""
        if driver.knows_savepoints:
            return
        if self.is_shared or self._entered_table:
            await self._check_after_block(driver, sql.IS_OUTSIDE_SAVEPOINT)
        elif not await self._holds(driver, sql.IS_OUTSIDE_SAVEPOINT):
            raise savepoint_error()

    async def find_blockers(self, driver: Driver, *, in_transaction: bool) -> list[Blocker]:
        """Lists the sessions with old row locks, the likeliest first."""
        lines = ""
        # It only adds to a message, and the connection may be lost.
        with contextlib.suppress(Exception):
            async with contextlib.AsyncExitStack() if in_transaction else driver.transaction():
                lines = await driver.fetch(self._fill(sql.BLOCKER)) or ""

        parts = [line.partition("\t") for line in lines.splitlines()]
        return [Blocker(table, description) for table, _, description in parts]

    def confirm_lease(self) -> None:
        """Call it with the resource locked. A successor or a retry that starts later waits for the lock.

        The tables alone cannot tell: they may have lost a newer token, and attempts share theirs.
        """
        if self._lease is None or self._lease.confirm_in_place():
            return
        if self._lease.is_inherited:
            remedy = "Give it the variables of `lead.fence_env()`, and leave out `lead`"
            raise self._refusal(f"a forked child has no lease. {remedy}")
        raise self._refusal(f"{self._lease} was cancelled or has ended")

    async def _prepare(self, driver: Driver) -> bool:
        """Returns whether the opening statement is to create the tables, or refuses that."""
        facts = self._facts = Facts.parse(await driver.fetch(self._fill(sql.PREPARE)))
        if facts.has_row_locks and facts.is_first_fence:
            _warn_of_row_locks(self.resource, self._lease.job if self._lease else None)

        if facts.has_tables:
            return False

        schemas = self._entered_schemas(facts)
        if not schemas:
            # The attempt may have entered a resource of this name in another database.
            self._entries.forget(self.resource)

        if schemas and not self._is_enter:
            databases = self._entries.databases
            self._entered_table = databases.entered_table(
                facts, self._earlier_entries, self.resource
            )
            if not self._entered_table:
                raise self._refusal(_REFUSALS["no_tables"])

            self._entries.has_missed_path |= self._misses_tables
            return False

        # The user's `enter` may always create them. That of a LangGraph saver, which is shared, may
        # do so only in a schema that this attempt has not entered.
        if self.is_shared and facts.schema in schemas:
            raise self._refusal(_REFUSALS["no_tables"])
        return True

    def _entered_schemas(self, facts: Facts) -> set[str]:
        return {it.schema for it in self._entries.databases.entries(facts, self._earlier_entries)}

    def _needs_row(self) -> object:
        """Returns SQL for whether the table has replaced the one that this attempt has entered."""
        if self._is_enter and not self.is_shared:
            return False
        if self._facts is None:
            # If the table is unknown, the statement fails, and the next one has the facts.
            return self._entries.databases.is_unknown_table_sql()

        entries = self._entries.databases.entries(self._facts, self._earlier_entries)
        tables = [entry.table for entry in entries if entry.schema == self._facts.schema]
        return bool(tables) and self._facts.table not in tables

    def _log_creation(self) -> None:
        facts = self._facts
        is_repeated = facts is not None and facts.schema in self._entered_schemas(facts)
        if self._is_enter and not is_repeated:
            log.info(_CREATED, self.resource)
        else:
            log.warning(f"{_CREATED}. {_CREATION_ADVICE}", self.resource)

    async def _report_blockers(self, driver: Driver) -> None:
        """A statement outside a block can wait without a limit, and so without an error to explain."""
        attempt = self._lease if isinstance(self._lease, Attempt) else None
        if attempt is not None and attempt.follows_success:
            return

        if blockers := await self.find_blockers(driver, in_transaction=False):
            log.warning("%s", blockers[0].description)
            if attempt is not None:
                attempt.blockers = blockers

    async def _holds(self, driver: Driver, check: str) -> bool:
        """Counts rows: to fetch one, asyncpg takes two steps, and no timeout applies between them."""
        return await driver.execute(f"SELECT 1 WHERE ({self._fill(check)}) = 'held'") == 1

    async def _check_after_block(self, driver: Driver, check: str) -> None:
        with self._refusing():
            await driver.execute(self._fill(sql.AFTER_BLOCK, check=self._fill(check)))

    def _entering(self, driver: Driver) -> contextlib.AbstractAsyncContextManager[None]:
        patience = self.lock_max if self.is_shared else 0
        return self._entries.entering(self.resource, driver, patience)

    def _opening(self, rewrites: bool = False, creates: bool = False) -> str:
        shares_lock = self.is_shared and self._entries.has_entered(self.resource)
        return self._fill(
            sql.OPEN,
            mode="shared" if self.is_shared else "exclusive",
            lock_suffix="_shared" if shares_lock else "",
            row_lock="" if shares_lock else "FOR NO KEY UPDATE",
            is_deferred=shares_lock,
            rewrites=rewrites and not self.is_shared,
            may_create=creates,
            needs_row=self._needs_row(),
            entered_table=self._entered_table,
            waited_ms=round(1000 * (self._waited or 0)),
            wait_max_name="wait_max",
        )

    def _limits_ms(self) -> tuple[int, int]:
        """Returns the limits of a wait for a lock and of the idle time."""
        if not 0.002 <= self.wait_max <= 86_400:
            raise ValueError(f"wait_max is {self.wait_max!r}: pass seconds, from 0.002 to 86400")
        return round(1000 * self.lock_max), round(1000 * self.idle_max)

    def _fill(self, template: str, **values: object) -> str:
        lock_ms, idle_ms = self._limits_ms()
        return template.format(
            resource_hex=self.resource.encode().hex(),
            token=self._token,
            stamp="NULL" if self._stamp is None else self._stamp,
            group_keys=", ".join(map(str, self._group_keys)),
            lock_ms=lock_ms,
            idle_ms=idle_ms,
            grace_ms=round(500 * self.wait_max),
            **values,
        )

    async def _store_token(self, driver: Driver) -> None:
        with _naming_missing_tables():
            keys = self._group_keys
            bound = [await driver.execute(sql.BIND, self.resource, key) for key in keys]
            if bound and 1 not in bound:
                raise self._refusal(_REFUSALS["wrong_group"])

            stamp = (self.resource, self._stamp, self.resource, self._token)
            if self._stamp is not None and await driver.execute(sql.STAMP, *stamp) != 1:
                raise self._refusal(_REFUSALS["other_cluster"])

            if await driver.execute(sql.ENTER, self.resource, self._token) != 1:
                raise self._refusal(_OUTDATED)

    @contextlib.contextmanager
    def _refusing(self) -> Iterator[None]:
        """Converts the codes that the fence's statements raise."""
        try:
            yield
        except Exception as error:
            found = re.search(r"hustings\.fence=(\w+)", str(error))
            if converted := found and self._error_of(found[1]):
                raise converted from None
            raise

    def _error_of(self, code: str) -> Exception | None:
        if code == "no_tables" and self._facts is None:
            self._misses_tables = True
            return Restart()
        if code in _REFUSALS:
            return self._refusal(_REFUSALS[code])
        if code == "upgrade":
            return HustingsError(
                f"this transaction shares the fence of {self.resource!r}, and cannot become "
                "exclusive. Leave out `shared` in its first block"
            )
        return {"broken": broken_error(), "savepoint": savepoint_error()}.get(code)

    def _refusal(self, cause: str) -> FenceRefused:
        return FenceRefused(f"fence {self._token} was refused for {self.resource!r}: {cause}")


@functools.lru_cache(maxsize=1000)
def _warn_of_row_locks(resource: str, job: str | None) -> None:
    """The cache keeps the warning from being repeated."""
    log.warning(
        "the fence of %r%s joins a transaction that already holds row locks. Those can deadlock "
        "with another job, and no successor can release them if this process freezes. Change rows "
        "and use FOR UPDATE only inside the block",
        resource,
        "" if job is None else f" in job {job}",
        stack_info=True,
    )


@contextlib.contextmanager
def _naming_missing_tables() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if "no such table: raft_fence" in str(error) or sqlstate(error) == _NO_TABLE:
            explain(
                error,
                "the fence's tables are missing. Call `enter` first, and keep migrations away from them",
            )
        raise


def _tolerated_pause(lease: Lease | None) -> int:
    if lease is None:
        ms = os.environ.get("RAFT_TOLERATE_PAUSES_MS", "")
        seconds = round(int(ms) / 1000) if ms.isdecimal() else 0
    else:
        seconds = (lease.parent if isinstance(lease, Attempt) else lease).tolerated_pause
    return max(seconds, _TOLERANCE_DEFAULT)
