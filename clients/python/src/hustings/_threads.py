"""Calls work without asyncio in a thread of its own, for either kind of client."""

import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import cast

from . import _django
from ._lease import Lease


def start_thread[T](name: str, lease: Lease, call: Callable[[], T]) -> Future[T]:
    """Calls the work as `keeping_failure` does. The future cannot be cancelled.

    A new thread has no stale thread-local state, such as a dead database connection. It also takes
    no place in an event loop's executor, and does not delay the interpreter's exit.
    """
    pid = os.getpid()
    ended: Future[T] = Future()
    ended.set_running_or_notify_cancel()

    def run() -> None:
        result = keeping_failure(lease, call)
        if os.getpid() == pid:
            _django.close_connections()
            ended.set_result(result)

    threading.Thread(target=run, name=name, daemon=True).start()
    return ended


def keeping_failure[T](lease: Lease, call: Callable[[], T]) -> T:
    """Calls the work. Its exception goes to `lease.failure`, and the result is then not used."""
    try:
        return call()
    except BaseException as error:  # noqa: BLE001 - the event loop reports it
        lease.failure = error
        return cast("T", None)


def allowing_exit[T](call: Callable[..., T], *arguments: object) -> T | None:
    """As for a command, status 0 is a job's success: a script's `main` often ends that way."""
    try:
        return call(*arguments)
    except SystemExit as error:
        if not is_exit_status_0(error):
            raise
        return None


def is_exit_status_0(error: BaseException) -> bool:
    return isinstance(error, SystemExit) and error.code in (None, 0)
