"""A leader's claim to a resource, and its check in the database."""

from __future__ import annotations

import os

from .._errors import HustingsError
from .._leadership import Attempt, BaseLeadership
from . import sql
from .driver import Driver

# How often a transaction waits `wait_max` for the resource.
WAITS = 3


class FenceRefused(HustingsError):
    """A newer leader or another group has the resource. Let it propagate out of the work."""


class Claim:
    def __init__(self, resource: str, lead: BaseLeadership | None, wait_max: float) -> None:
        self.resource = resource
        self.wait_max = wait_max
        self._lead = lead
        self._token, self._group_keys = _identity(lead)

    async def create_tables(self, driver: Driver) -> None:
        if driver.is_postgres:
            await self._set_limits(driver)
            await driver.execute(sql.POSTGRES_TABLES)
        else:
            await driver.execute(sql.TABLE)
            await driver.execute(sql.GROUP_TABLE)

    async def lock(self, driver: Driver, *, can_retry: bool) -> None:
        """Waits for the resource. A transaction that cannot be retried does all waits in one."""
        if not driver.is_postgres or driver.is_in_test_case():
            return

        waits = 1 if can_retry else WAITS
        group_key = self._group_keys[0] if self._group_keys else 0
        await self._set_limits(driver, waits)
        await driver.execute(self._timed(sql.LOCK, waits), self.resource, group_key, self._token)
        if not can_retry:
            await self._set_limits(driver)

    async def check(self, driver: Driver, *, wants_fresh_snapshot: bool = False) -> None:
        """Stores the token or refuses it, and locks its row until the transaction ends.

        Above READ COMMITTED, the snapshot predates the wait for the lock. With
        `wants_fresh_snapshot`, the group's row is rewritten. That raises 40001 now, while a retry
        is possible, if another such block has committed during the wait.
        """
        if self._group_keys and not await self._bind(driver, rewrites=wants_fresh_snapshot):
            raise self._refusal(
                "it belongs to another cluster or group. Use another resource name, or after a "
                "renaming delete its row in the table raft_fence_group"
            )

        row = (self.resource, self._token)
        rewrites = not driver.is_postgres or (wants_fresh_snapshot and not self._group_keys)
        is_held = not rewrites and await driver.execute(sql.HOLD, *row)
        if not is_held and await driver.execute(sql.ENTER, *row) != 1:
            raise self._refusal(
                "a newer leader has written, or the token is implausible. See the table raft_fence"
            )
        self.refuse_ended_attempt()

    def refuse_ended_attempt(self) -> None:
        """The attempts of a leadership share its token, so the database cannot tell them apart."""
        lease = None if self._lead is None else self._lead._lease
        if isinstance(lease, Attempt) and lease.is_lost:
            raise self._refusal(f"{lease} was cancelled or has ended")

    async def _bind(self, driver: Driver, *, rewrites: bool) -> bool:
        statements = [sql.IS_BOUND, sql.BIND] if driver.is_postgres and not rewrites else [sql.BIND]
        for statement in statements:
            for key in self._group_keys:
                if await driver.execute(statement, self.resource, key) == 1:
                    return True
        return False

    async def _set_limits(self, driver: Driver, waits: int = 1) -> None:
        # The limits would outlast the block there, and end the connection of a slow test.
        if not driver.is_in_test_case():
            await driver.execute(self._timed(sql.LIMITS, waits))

    def _timed(self, statement: str, waits: int) -> str:
        if not 0.002 <= self.wait_max <= 86_400:
            raise ValueError(f"wait_max is {self.wait_max!r}: pass seconds, from 0.002 to 86400")

        ms = round(self.wait_max * 1000)
        return statement.format(
            idle_ms=ms // 2, statement_ms=waits * ms, transaction_ms=(waits + 1) * ms
        )

    def _refusal(self, cause: str) -> FenceRefused:
        return FenceRefused(f"fence {self._token} was refused for {self.resource!r}: {cause}")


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
