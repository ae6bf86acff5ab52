"""Does for the work what Django does around a request: it closes stale database connections.

Each belongs to a thread, and never reconnects by itself. This module does not import Django.
"""

import asyncio
import sys
from collections.abc import Callable
from typing import Any

from ._errors import log

# The async ORM's one thread may be busy, which must not hold up work that does not use it.
_CHECK_WAIT_MAX = 0.1


def close_connections() -> None:
    """For a thread that is about to end."""
    _close_if(lambda _: True)


def close_dead_connections() -> None:
    """For a thread of the application, whose sessions and transactions must stay."""
    _close_if(lambda db: not db.in_atomic_block and not db.is_usable())


async def close_dead_connections_async() -> None:
    """For the async ORM. Its thread takes calls in order, so this comes before the work's queries."""
    if _is_in_use():
        check = sys.modules["asgiref.sync"].sync_to_async(close_dead_connections)
        await asyncio.wait([asyncio.create_task(check())], timeout=_CHECK_WAIT_MAX)


def _is_in_use() -> bool:
    return "django.db.backends.base.base" in sys.modules and "asgiref.sync" in sys.modules


def _close_if(condition: Callable[[Any], bool]) -> None:
    try:
        if _is_in_use() and sys.modules["django.conf"].settings.configured:
            for db in sys.modules["django.db"].connections.all():
                if db.connection is not None and condition(db):
                    db.close()
    except Exception:  # noqa: BLE001 - the work's outcome must still be reported
        log.warning("cannot close Django's database connections", exc_info=True)
