"""Stops background work at the interpreter's exit, while the job in hand can still use pools.

Python shuts `concurrent.futures` down before it runs the handlers of `atexit`.
"""

import atexit
import contextlib
import functools
import importlib
import sys
import threading
from collections.abc import Callable

# The modules with pools, each with its table of their threads.
_POOLS = {
    "concurrent.futures.thread": "_threads_queues",
    "concurrent.futures.process": "_threads_wakeups",
}
_stops: set[Callable[[], None]] = set()


def register(stop: Callable[[], None]) -> None:
    _install_early_hook()
    _stops.add(stop)
    atexit.register(stop)


def unregister(stop: Callable[[], None]) -> None:
    _stops.discard(stop)
    atexit.unregister(stop)


@functools.cache
def _install_early_hook() -> None:
    # The hook is private, and is refused once the main thread has ended. `atexit` then remains.
    with contextlib.suppress(AttributeError, ImportError, RuntimeError):
        # Hooks run in reverse order, so the pools must register theirs first.
        for module in _POOLS:
            importlib.import_module(module)
        threading._register_atexit(_stop_if_exiting)  # type: ignore[attr-defined]


def _stop_if_exiting() -> None:
    ending = {threading.current_thread(), threading.main_thread()}
    for module, table in _POOLS.items():
        ending.update(getattr(sys.modules[module], table, {}).copy())

    # The main thread may have left the service to another thread. The work then goes on too.
    if all(thread.daemon or thread in ending for thread in threading.enumerate()):
        for stop in _stops.copy():
            stop()
