"""Tells a first use of a database from the loss of the fence's tables.

A former leader that created lost tables again would find no newer token in them, and write.
"""

import json
from typing import NamedTuple

# An entry remembers this many resources.
_RESOURCES_MAX = 10_000


class Facts(NamedTuple):
    """The result of the statement `PREPARE`. Times are seconds on the server's clock."""

    is_first_fence: bool
    has_row_locks: bool
    has_tables: bool
    # The id of `raft_fence`, which changes if that is dropped and created again.
    table: int | None
    # The hash from which the advisory locks follow, in decimal.
    key: str | None
    isolation: str
    database: str
    schema: str
    server_started: float
    now: float

    @classmethod
    def parse(cls, text: str | None) -> Facts:
        return cls(**json.loads(text or ""))


class EnteredDatabases:
    """The PostgreSQL databases in which an attempt has called `enter`."""

    def __init__(self) -> None:
        # Each entry, with the resources that were entered there.
        self._entries: list[tuple[Facts, set[str]]] = []

    def __len__(self) -> int:
        return len(self._entries)

    def record(self, facts: Facts, resource: str) -> None:
        for entry, resources in self._entries:
            is_same_table = (entry.schema, entry.table) == (facts.schema, facts.table)
            if is_same_table and _is_same_database(entry, facts):
                if len(resources) < _RESOURCES_MAX:
                    resources.add(resource)
                return
        self._entries.append((facts, {resource}))

    def entries(self, here: Facts, count: int) -> list[Facts]:
        """Returns the entries of this database, among the first `count`."""
        return [entry for entry, _ in self._entries[:count] if _is_same_database(entry, here)]

    def entered_table(self, here: Facts, count: int, resource: str) -> int:
        """Returns the id of the `raft_fence` to use if the search path has none, or 0 for a refusal.

        That is where the resource was first entered, or else any other resource.
        """
        entries = [it for it in self._entries[:count] if _is_same_database(it[0], here)]
        if any(entry.schema == here.schema for entry, _ in entries):
            return 0

        first, _ = min(entries, key=lambda it: resource not in it[1])
        # A later entry of that schema has found tables that replaced these.
        return [entry.table or 0 for entry, _ in entries if entry.schema == first.schema][-1]

    def is_unknown_table_sql(self) -> str:
        """Returns a condition that holds for a `raft_fence` that no entry has seen, if any exists."""
        ids = ", ".join(str(entry.table or 0) for entry, _ in self._entries)
        return f"'raft_fence'::regclass::bigint NOT IN ({ids})" if ids else "false"


def _is_same_database(earlier: Facts, here: Facts) -> bool:
    # A server that was already running, since another time, is not the earlier one restarted.
    has_restarted = here.server_started > earlier.now
    is_same_server = here.server_started == earlier.server_started or has_restarted
    return is_same_server and here.database == earlier.database
