"""Uses a connection of psycopg or psycopg2 directly, also from behind Django or SQLAlchemy."""

import inspect
import sys
from typing import Any

from . import sql

# libpq's PQTRANS_IDLE and PQTRANS_INTRANS: no statement is running, and none has failed.
_IDLE = 0
_SETTLED = (_IDLE, 2)


async def execute_joined(db: Any, statements: str) -> int:
    """Returns the rows of the last statement. It begins a transaction if none is open."""
    if not hasattr(db, "pgconn"):
        cursor = db.cursor()
        cursor.execute(statements)
        return int(cursor.rowcount)

    cursor = db.cursor(row_factory=sys.modules["psycopg"].rows.tuple_row)
    if db.info.transaction_status == _IDLE:
        statements = f"{db._get_tx_start_command().decode()}; {statements}"

    # Without autocommit, psycopg would send a BEGIN of its own, in another round trip.
    autocommit, db._autocommit = db._autocommit, True
    try:
        await result_of(cursor.execute(statements, prepare=False))
    finally:
        db._autocommit = autocommit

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
