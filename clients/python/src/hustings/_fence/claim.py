"""A leader's claim to a resource, and its check in the database."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator

from .._errors import HustingsError, log
from .._leadership import Attempt, BaseLeadership, Lease
from . import postgres, sql
from .driver import Driver, broken_error, savepoint_error, sqlstate
from .entries import entries_of

# A transaction waits for the resource this many times as long as a statement may take.
WAITS = 3
NO_TABLE = "42P01"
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
}
# The jobs that have been warned of their row locks. None stands for plain work.
_warned_of_row_locks: set[str | None] = set()


class _DefaultWait(float):
    """Tells the default from the same number passed explicitly, which no pause extends."""


DEFAULT_WAIT_MAX: float = _DefaultWait(2.0)


class FenceRefused(HustingsError):
    """A newer leader or another group has the resource. Let it propagate out of the work."""


class Claim:
    def __init__(
        self, resource: str, lead: BaseLeadership | None, wait_max: float, shared: bool = False
    ) -> None:
        self.resource = resource
        self.is_shared = shared
        self._token, self._group_keys = _identity(lead)
        self._lease = None if lead is None else lead._lease
        self._entries = entries_of(self._lease)

        self.wait_max = wait_max
        self.has_default_limits = isinstance(wait_max, _DefaultWait)
        self._pause = _tolerated_pause(self._lease) if self.has_default_limits else 0

    @property
    def statement_max(self) -> float:
        return self.wait_max + self._pause

    @property
    def idle_max(self) -> float:
        return self.wait_max / 2 + self._pause

    async def enter(self, driver: Driver) -> None:
        """Commits an empty fenced transaction in PostgreSQL."""
        async with self._entering(driver):
            is_first = not self._entries.has_entered(self.resource)
            with self._refusing():
                await driver.commit_at_once(self._fill(postgres.PREPARE), self._opening())
        self.refuse_ended_attempt()

        # A statement outside a block can wait without a limit, and so without an error to explain.
        may_follow_hang = not isinstance(self._lease, Attempt) or self._lease.number > 1
        is_suspicious = is_first and may_follow_hang
        if is_suspicious and (blocker := await self.find_blocker(driver, in_transaction=False)):
            log.warning("%s", blocker)

    async def open(self, driver: Driver, *, is_new: bool, rewrites: bool = False) -> None:
        """Locks the resource until the transaction ends, and stores the token or refuses it.

        `is_new`: the transaction has run no statement. `rewrites`: raise 40001 if the snapshot
        misses an exclusive block that has committed during the wait.
        """
        if not driver.has_advisory_locks():
            await self._store_token(driver)
            self.refuse_ended_attempt()
            return

        if not is_new:
            if await driver.fetch(self._fill(postgres.PREPARE)) == "true":
                self._warn_of_row_locks()
        elif not self.is_shared:
            await driver.execute(self._fill(postgres.PREPARE))
        elif await self._share_at_once(driver):
            self.refuse_ended_attempt()
            return

        async with self._entering(driver):
            statement = self._opening(rewrites)
            if is_new and self.is_shared and driver.undoes_blocks:
                statement += f"; {sql.MARK}"
            with self._refusing():
                await driver.execute(statement)
        self.refuse_ended_attempt()

    async def close(self, driver: Driver) -> None:
        """Checks a shared block's token again, and holds it until the commit."""
        if not await self._returns(driver, postgres.CLOSE, "held"):
            is_broken = await self._returns(driver, postgres.CLOSE, "broken")
            raise broken_error() if is_broken else self._refusal(_OUTDATED)

    async def verify_no_savepoint(self, driver: Driver) -> None:
        """Asks the server, after the token's row was locked, if the library cannot tell."""
        if driver.knows_savepoints:
            return
        if not await self._returns(driver, postgres.IS_OUTSIDE_SAVEPOINT, "true"):
            raise savepoint_error()

    async def find_blocker(
        self, driver: Driver, *, in_transaction: bool, context: str | None = None
    ) -> str | None:
        """Describes a session with old row locks: on a table of an error's `context`, or on any."""
        lines = ""
        # It only adds to a message, and the connection may be lost.
        with contextlib.suppress(Exception):
            async with contextlib.AsyncExitStack() if in_transaction else driver.transaction():
                lines = await driver.fetch(self._fill(postgres.BLOCKER)) or ""

        for line in lines.splitlines():
            table, _, description = line.partition("\t")
            if context is None or table in context:
                return description
        return None

    def refuse_ended_attempt(self) -> None:
        """The attempts of a leadership share its token, so the database cannot tell them apart."""
        if isinstance(self._lease, Attempt) and self._lease.is_lost:
            raise self._refusal(f"{self._lease} was cancelled or has ended")

    async def _returns(self, driver: Driver, template: str, text: str) -> bool:
        """Counts rows: to fetch one, asyncpg takes two steps, and no timeout applies between them."""
        return await driver.execute(f"SELECT 1 WHERE ({self._fill(template)}) = '{text}'") == 1

    async def _share_at_once(self, driver: Driver) -> bool:
        if driver.undoes_blocks or not self._entries.has_entered(self.resource):
            return False

        try:
            return await driver.execute(self._fill(sql.SHARE)) == 1
        except Exception as error:
            # The attempt has entered a resource of this name in another database.
            if sqlstate(error) == NO_TABLE:
                self._entries.forget(self.resource)
            raise

    def _entering(self, driver: Driver) -> contextlib.AbstractAsyncContextManager[None]:
        patience = self.statement_max if self.is_shared else 0
        return self._entries.entering(self.resource, driver, patience)

    def _opening(self, rewrites: bool = False) -> str:
        shares_lock = self.is_shared and self._entries.has_entered(self.resource)
        return self._fill(
            postgres.OPEN,
            mode="shared" if self.is_shared else "exclusive",
            lock_suffix="_shared" if shares_lock else "",
            row_lock="" if shares_lock else "FOR NO KEY UPDATE",
            is_deferred=shares_lock,
            rewrites=rewrites and not self.is_shared,
            is_prepared=False,
            wait_max_name="wait_max",
        )

    def _fill(self, template: str, **values: object) -> str:
        if not 0.002 <= self.wait_max <= 86_400:
            raise ValueError(f"wait_max is {self.wait_max!r}: pass seconds, from 0.002 to 86400")

        return template.format(
            resource_hex=self.resource.encode().hex(),
            token=self._token,
            group_keys=", ".join(map(str, self._group_keys)),
            statement_ms=round(1000 * self.statement_max),
            idle_ms=round(1000 * self.idle_max),
            grace_ms=round(500 * self.wait_max),
            **values,
        )

    async def _store_token(self, driver: Driver) -> None:
        bound = [await driver.execute(sql.BIND, self.resource, key) for key in self._group_keys]
        if bound and 1 not in bound:
            raise self._refusal(_REFUSALS["wrong_group"])
        if await driver.execute(sql.ENTER, self.resource, self._token) != 1:
            raise self._refusal(_OUTDATED)

    @contextlib.contextmanager
    def _refusing(self) -> Iterator[None]:
        """Converts the codes that the opening statement raises."""
        try:
            yield
        except Exception as error:
            found = re.search(r"hustings\.fence=(\w+)", str(error))
            if found and found[1] in _REFUSALS:
                raise self._refusal(_REFUSALS[found[1]]) from None
            if found and found[1] == "upgrade":
                raise HustingsError(
                    f"this transaction shares the fence of {self.resource!r}, and cannot become "
                    "exclusive. Leave out `shared` in its first block"
                ) from None
            raise

    def _warn_of_row_locks(self) -> None:
        job = None if self._lease is None else self._lease.job
        if job not in _warned_of_row_locks:
            _warned_of_row_locks.add(job)
            log.warning(
                "the fence of %r joins a transaction that already holds row locks. Those can "
                "deadlock with another job, and no successor can release them if this process "
                "freezes. Change rows and use FOR UPDATE only inside the block",
                self.resource,
            )

    def _refusal(self, cause: str) -> FenceRefused:
        return FenceRefused(f"fence {self._token} was refused for {self.resource!r}: {cause}")


def _tolerated_pause(lease: Lease | None) -> int:
    if lease is None:
        ms = os.environ.get("RAFT_TOLERATE_PAUSES_MS", "")
        seconds = round(int(ms) / 1000) if ms.isdecimal() else 0
    else:
        seconds = (lease.parent if isinstance(lease, Attempt) else lease).tolerated_pause
    return max(seconds, _TOLERANCE_DEFAULT)


def _identity(lead: BaseLeadership | None) -> tuple[int, list[int]]:
    """Returns the token, and the group keys to accept. A new resource is bound to the first."""
    if isinstance(lead, BaseLeadership):
        return lead.fence, [group_key(lead._lease.grant["cluster"], lead._lease.grant["group"])]
    if lead is not None:
        raise TypeError(f"lead is {lead!r}: pass the work's argument itself")

    token = os.environ.get("HUSTINGS_FENCE", "")
    if not token.isdecimal() or int(token) >= 2**63:
        cause = f"{token!r}, which is no fencing token" if token else "not set"
        remedy = "Pass the work's argument as `lead`, or start this program with `hustings run`"
        raise HustingsError(f"HUSTINGS_FENCE is {cause}. {remedy}")

    # Version 0.1.1 bound resources to a HUSTINGS_GROUP that the user set, perhaps to another name.
    groups = [os.environ.get("RAFT_FENCE_GROUP"), os.environ.get("HUSTINGS_GROUP")]
    cluster = os.environ.get("HUSTINGS_CLUSTER")
    return int(token), [group_key(cluster, group) for group in groups if cluster and group]


def group_key(cluster: str, group: str) -> int:
    """The Rust library's `Fence::group_key`: FNV-1a, as a signed number."""
    key = 0xCBF29CE484222325
    for byte in cluster.encode() + b"\xff" + group.encode():
        key = (key ^ byte) * 0x100000001B3 % 2**64
    return key - 2**64 if key >= 2**63 else key
