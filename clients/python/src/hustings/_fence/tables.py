"""Tells a first use of a database from the loss of the fence's tables.

A former leader that created lost tables again would find no newer token in them, and write.
"""

from __future__ import annotations

import json
from typing import NamedTuple


class Facts(NamedTuple):
    """The result of the statement `PREPARE`. Times are seconds on the server's clock."""

    is_first_fence: bool
    has_row_locks: bool
    has_tables: bool
    # The id of `raft_fence`, which changes if that is dropped and created again.
    table: int | None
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
        self._entries: list[Facts] = []

    def __len__(self) -> int:
        return len(self._entries)

    def record(self, facts: Facts) -> None:
        known = [(entry.schema, entry.table) for entry in self.entries(facts, len(self))]
        if (facts.schema, facts.table) not in known:
            self._entries.append(facts)

    def entries(self, here: Facts, count: int) -> list[Facts]:
        """Returns the entries of this database, among the first `count`."""
        return [entry for entry in self._entries[:count] if _is_same_database(entry, here)]

    def is_unknown_table_sql(self) -> str:
        """Returns a condition that holds for a `raft_fence` that no entry has seen, if any exists."""
        ids = ", ".join(str(entry.table or 0) for entry in self._entries)
        return f"'raft_fence'::regclass::bigint NOT IN ({ids})" if ids else "false"


def _is_same_database(earlier: Facts, here: Facts) -> bool:
    # A server that was already running, since another time, is not the earlier one restarted.
    has_restarted = here.server_started > earlier.now
    is_same_server = here.server_started == earlier.server_started or has_restarted
    return is_same_server and here.database == earlier.database
