"""The short path, for a write whose token is stored already.

src/member/elector/fence/postgres/short.rs explains it.
"""

import dataclasses
import functools
from typing import NamedTuple

from . import sql
from .driver import Driver


class Statements(NamedTuple):
    """The statements for one token, resource and mode."""

    limits: str
    ready: str
    # Empty for an exclusive block.
    late_locks: str
    select: str
    # It rewrites only above READ COMMITTED, and finds no row at an unexpected isolation level.
    rewrite: str
    # The rows that `select` and `rewrite` count if the transaction holds the fence.
    rows: int


@dataclasses.dataclass
class ShortPath:
    """One try of the short path."""

    statements: Statements
    is_shared: bool
    # The transaction has run no statement, so it can be restarted after an error.
    is_new: bool
    # It sends one query, with the transaction's BEGIN, without looking for the tables first.
    is_at_once: bool
    has_mark: bool = False
    _is_mark_reported: bool = False

    async def take(self, driver: Driver, rewrites: bool) -> bool:
        """Returns whether the transaction holds the fence. If not, the long path must follow."""
        own = self.statements
        if not self.is_at_once:
            # A wait can end in an error, which would cost the caller's transaction.
            has_turn = await driver.fetch(own.ready)
            if has_turn is None or (has_turn != "true" and not self.is_new):
                return False

        query = [own.limits] if self.is_at_once else []
        if self.is_shared:
            query.append(own.late_locks)

        self.has_mark = self.is_new and (driver.undoes_blocks or not self.is_shared)
        if self.has_mark:
            self._is_mark_reported = driver.reported_mark() == "off"
            query.append(sql.REPORTED_MARK)

        query.append(own.rewrite if rewrites and not self.is_shared else own.select)
        return await driver.execute_joined("; ".join(query)) == own.rows

    def sees_mark(self, driver: Driver) -> bool:
        """Whether the server's reports prove that the block has neither ended nor failed."""
        return self._is_mark_reported and driver.reported_mark() == "on"


@functools.lru_cache(maxsize=256)
def statements_for(
    resource: str,
    table: int,
    key: int,
    isolation: str,
    token: int,
    group_keys: tuple[int, ...],
    stamp: int | None,
    is_shared: bool,
    lock_ms: int,
    idle_ms: int,
) -> Statements:
    names, values = [resource], [*group_keys]
    if stamp is not None:
        names.append(f"hustings.bootstrap/{resource}")
        values.append(stamp)

    def fill(template: str, verb: str = "") -> str:
        return template.format(
            verb=verb,
            name=_text_literal(resource),
            row_names=", ".join(map(_text_literal, names)),
            row_values=f"{{{','.join(map(str, values))}}}",
            table=table,
            key=key,
            token=token,
            turn=~key ^ token,
            first_lock=~key if is_shared else key,
            second_lock=~key if is_shared else key ^ token,
            mode="shared" if is_shared else "exclusive",
            lock_suffix="_shared" if is_shared else "",
            row_lock="" if is_shared else "FOR NO KEY UPDATE",
            lock_ms=lock_ms,
            idle_ms=idle_ms,
        )

    select = fill(sql.TAKE, "SELECT FROM raft_fence_group")
    update = fill(sql.TAKE, "UPDATE raft_fence_group SET group_key = group_key")
    rewrite = update if isolation in ("repeatable read", "serializable") else select

    return Statements(
        limits=fill(sql.LIMITS),
        ready=fill(sql.READY),
        late_locks=fill(sql.LATE_LOCKS) if is_shared else "",
        select=select,
        rewrite=f"{rewrite} AND current_setting('transaction_isolation') = '{isolation}'",
        rows=len(names),
    )


def _text_literal(text: str) -> str:
    """Spells each byte as a number. Only ASCII has the same bytes in every encoding of a database."""
    if text.isascii():
        return "E'" + "".join(f"\\x{byte:02x}" for byte in text.encode()) + "'"
    return f"convert_from(decode('{text.encode().hex()}', 'hex'), 'UTF8') COLLATE \"default\""
