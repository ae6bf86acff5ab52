"""Uses a connection of psycopg or psycopg2 directly, also from behind Django or SQLAlchemy."""

import inspect
from typing import Any

from . import sql

# libpq's PQTRANS_IDLE and PQTRANS_INTRANS: no statement is running, and none has failed.
_SETTLED = (0, 2)


async def execute_joined(db: Any, statements: str) -> int:
    """Returns the number of rows of the last statement."""
    cursor = db.cursor()
    if not hasattr(db, "pgconn"):
        cursor.execute(statements)
        return int(cursor.rowcount)

    await result_of(cursor.execute(statements, prepare=False))
    while cursor.nextset():
        pass
    return int(cursor.rowcount)


def reported_mark(db: Any) -> str | None:
    if db.closed or db.info.transaction_status not in _SETTLED:
        return None
    value: str | None = db.info.parameter_status(sql.REPORTED_SETTING)
    return value


async def result_of(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value
