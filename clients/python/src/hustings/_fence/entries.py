"""Lets each attempt enter a resource exclusively once, before any of its blocks shares the lock."""

import contextlib
import time
import weakref
from collections.abc import AsyncIterator

from .._lease import Lease
from . import sql
from .driver import Driver
from .tables import EnteredDatabases, Facts

# Forgetting a resource only costs another entry.
_ENTERED_MAX = 10_000


class Entries:
    def __init__(self) -> None:
        self.databases = EnteredDatabases()
        # A first try has failed on the server, which logs that, because its search path has no fence.
        self.has_missed_path = False
        # For each resource, the table's id, the key of the locks and the isolation level, where it was
        # last fenced.
        self._entered: dict[str, tuple[int, int, str] | None] = {}
        self._entering: dict[str, Driver] = {}

    def has_entered(self, resource: str) -> bool:
        return resource in self._entered

    def forget(self, resource: str) -> None:
        self._entered.pop(resource, None)

    def key_of(self, resource: str) -> tuple[int, int, str] | None:
        return self._entered.get(resource)

    def record_key(self, resource: str, facts: Facts) -> None:
        if facts.table and facts.key and self.has_entered(resource):
            self._entered[resource] = (facts.table, int(facts.key), facts.isolation)

    @contextlib.asynccontextmanager
    async def entering(self, resource: str, driver: Driver, patience: float) -> AsyncIterator[None]:
        """Surrounds the taking of the lock. Waits up to `patience` for an entry in progress."""
        deadline = time.monotonic() + patience
        try:
            while not self.has_entered(resource):
                is_first = self._entering.setdefault(resource, driver) is driver
                if is_first or time.monotonic() >= deadline:
                    break
                await driver.execute(sql.NAP)

            yield

            if len(self._entered) >= _ENTERED_MAX:
                self._entered.clear()
            self._entered.setdefault(resource)
        finally:
            if self._entering.get(resource) is driver:
                del self._entering[resource]


_of_leases: weakref.WeakKeyDictionary[Lease, Entries] = weakref.WeakKeyDictionary()
# Under plain `hustings run`, the process is the attempt.
_of_process = Entries()


def entries_of(lease: Lease | None) -> Entries:
    if lease is None:
        return _of_process
    return _of_leases.get(lease) or _of_leases.setdefault(lease, Entries())
