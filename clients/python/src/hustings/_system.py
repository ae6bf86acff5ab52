"""The calls that differ between Unix and Windows, where the client runs only without a member."""

import os
import socket
import sys
import time
from collections.abc import Callable

# Members listen on such a socket.
HAS_UNIX_SOCKETS = hasattr(socket, "AF_UNIX")

# On macOS, CLOCK_MONOTONIC follows the wall clock while that is being set. The raw clock never does,
# and counts suspend there. On Linux, only CLOCK_BOOTTIME counts it. Windows has none of these.
_CLOCK_NAME = "CLOCK_MONOTONIC_RAW" if sys.platform == "darwin" else "CLOCK_BOOTTIME"
_CLOCK: int | None = getattr(time, _CLOCK_NAME, getattr(time, "CLOCK_MONOTONIC", None))


def now() -> float:
    """Returns seconds on a clock that counts suspend."""
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)


def after_fork(call: Callable[[], object]) -> None:
    """Registers a call for each forked child."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=call)
