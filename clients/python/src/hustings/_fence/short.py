"""The short path, for a write whose token is stored already. docs/internals/fence.md explains it."""

import functools
from typing import NamedTuple

from . import sql


class ShortPath(NamedTuple):
    """The statements for one token, resource and mode."""

    limits: str
    ready: str
    # Empty for an exclusive block.
    late_locks: str
    select: str
    rewrite: str
    # The rows that `select` and `rewrite` count if the transaction holds the fence.
    rows: int


@functools.lru_cache(maxsize=256)
def short_path(
    resource: str,
    table: int,
    key: int,
    token: int,
    group_keys: tuple[int, ...],
    stamp: int | None,
    is_shared: bool,
    statement_ms: int,
    idle_ms: int,
) -> ShortPath:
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
            statement_ms=statement_ms,
            idle_ms=idle_ms,
        )

    return ShortPath(
        limits=fill(sql.LIMITS),
        ready=fill(sql.READY),
        late_locks=fill(sql.LATE_LOCKS) if is_shared else "",
        select=fill(sql.TAKE, "SELECT FROM raft_fence_group"),
        rewrite=fill(sql.TAKE, "UPDATE raft_fence_group SET group_key = group_key"),
        rows=len(names),
    )


def _text_literal(text: str) -> str:
    """Spells each byte as a number. Only ASCII has the same bytes in every encoding of a database."""
    if text.isascii():
        return "E'" + "".join(f"\\x{byte:02x}" for byte in text.encode()) + "'"
    return f"convert_from(decode('{text.encode().hex()}', 'hex'), 'UTF8') COLLATE \"default\""
