"""One leadership, as work without asyncio sees it."""

import contextlib
from collections.abc import Generator
from queue import Empty, SimpleQueue

from ._leadership import BaseLeadership


class Leadership(BaseLeadership):
    """The argument of the work. Any thread may use it."""

    def confirm(self) -> None:
        """Returns when the lease is known to hold: at once, unless this process was blocked.

        Raises:
            LeadershipLost: The leadership has ended.
        """
        self._wait(self._lease.confirm())

    def sleep(self, seconds: float) -> bool:
        """Waits and then confirms the lease. Returns False, at once, if the work should stop."""
        self._wait(self._lease.sleep(seconds))
        return not self.stopping

    def _wait(self, timeouts: Generator[float]) -> None:
        changes: SimpleQueue[None] = SimpleQueue()
        with self._lease.watch(lambda: changes.put(None)), contextlib.closing(timeouts):
            for timeout in timeouts:
                with contextlib.suppress(Empty):
                    changes.get(timeout=timeout)
