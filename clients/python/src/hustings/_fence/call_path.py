"""Warns once for each *call path*: the chain of the application's calls that has led to the fence."""

from __future__ import annotations

import os
import sys
from collections.abc import Hashable, Iterator
from types import FrameType

from .._errors import log

# Forgetting a path only repeats its warning.
_PATHS_MAX = 1000
_OWN_FOLDER = os.path.dirname(os.path.dirname(__file__)) + os.sep


class PathWarning:
    """One kind of warning. A `subject` tells apart the faults that one path can have."""

    def __init__(self) -> None:
        self._logged: dict[tuple[Hashable, str], object] = {}

    def log(self, subject: Hashable, text: str, *arguments: object) -> None:
        key = (subject, _stack())
        if key in self._logged:
            return
        if len(self._logged) >= _PATHS_MAX:
            self._logged.clear()

        # `setdefault` is atomic, so only one of several threads logs.
        mine = object()
        if self._logged.setdefault(key, mine) is mine:
            log.warning(text + "\nStack (most recent call last):\n%s", *arguments, key[1])


def _stack() -> str:
    """Has no source lines, which could hold a password."""
    lines = [
        f'  File "{frame.f_code.co_filename}", line {frame.f_lineno}, in {frame.f_code.co_name}'
        for frame in _frames()
        if not frame.f_code.co_filename.startswith(_OWN_FOLDER)
    ]

    # Each frame is listed once, so that a recursion is one path at any depth.
    return "\n".join(reversed(dict.fromkeys(lines)))


def _frames() -> Iterator[FrameType]:
    """Yields the innermost first. SQLAlchemy's `run_sync` has its callers in the parent greenlet."""
    getcurrent = getattr(sys.modules.get("greenlet"), "getcurrent", None)
    greenlet = getcurrent() if getcurrent else None

    frame: FrameType | None = sys._getframe()
    while frame is not None:
        yield frame
        frame = frame.f_back
        if frame is None and greenlet is not None and greenlet.parent is not None:
            greenlet = greenlet.parent
            frame = greenlet.gr_frame
