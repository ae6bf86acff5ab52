"""Chooses the driver for a connection, and imports no library that the user has not."""

import contextlib
import sys
from typing import Any

from .driver import Driver
from .raw import Asyncpg, Psycopg, Sqlite


def blocking_driver(db: Any) -> Driver:
    if _is(db, "sqlite3", "Connection"):
        return Sqlite(db)
    if _is(db, "psycopg", "Connection"):
        return Psycopg(db, "RawCursor")

    if _is(db, "sqlalchemy.orm", "scoped_session"):
        db = db()
    if _is(db, "sqlalchemy.orm", "Session"):
        from .sqlalchemy import SessionDriver

        return SessionDriver(db)
    if _is(db, "sqlalchemy", "Connection"):
        from .sqlalchemy import ConnectionDriver

        return ConnectionDriver(db)

    if _is_django(db):
        from .django import Django

        return Django(db)

    raise TypeError(
        f"db is a {type(db).__module__}.{type(db).__name__}: pass a Connection of sqlite3, "
        "psycopg 3, SQLAlchemy or Django, or a Session, but no engine or pool. For an async one, "
        "use enter_async and transaction_async"
    )


def async_driver(db: Any) -> Driver:
    if _is(db, "asyncpg", "Connection") or _is(db, "asyncpg.pool", "PoolConnectionProxy"):
        return Asyncpg(db)
    if _is(db, "psycopg", "AsyncConnection"):
        return Psycopg(db, "AsyncRawCursor")
    if _is_django(db):
        raise TypeError(
            "Django has no async transactions: put fence.enter, fence.transaction and the queries "
            "in a plain function, and call it with `await sync_to_async(function)(lead)`"
        )

    raise TypeError(
        f"db is a {type(db).__module__}.{type(db).__name__}: pass an asyncpg.Connection, an "
        "AsyncConnection of psycopg or SQLAlchemy, or an AsyncSession, but no engine or pool. "
        "For a blocking one, use enter and transaction"
    )


def async_sqlalchemy(db: Any) -> Any:
    """Returns the `AsyncSession` or `AsyncConnection` that `db` stands for, or None."""
    module = "sqlalchemy.ext.asyncio"
    if _is(db, module, "async_scoped_session"):
        return db()
    return db if _is(db, module, "AsyncSession") or _is(db, module, "AsyncConnection") else None


def scope_guard(db: Any) -> contextlib.AbstractContextManager[None]:
    is_async = _is(db, "sqlalchemy.ext.asyncio", "async_scoped_session")
    if is_async or _is(db, "sqlalchemy.orm", "scoped_session"):
        from .scoped import guard

        return guard(db)
    return contextlib.nullcontext()


def _is_django(db: object) -> bool:
    is_proxy = _is(db, "django.utils.connection", "ConnectionProxy")
    return is_proxy or _is(db, "django.db.backends.base.base", "BaseDatabaseWrapper")


def _is(db: object, module: str, name: str) -> bool:
    """A tracer's proxy has the `__class__` of its target, which asyncpg's `isinstance` ignores."""
    return issubclass(db.__class__, getattr(sys.modules.get(module), name, ()))
