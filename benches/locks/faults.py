"""The faults. Each acts on a group, given the number of its holder."""

from collections.abc import Callable
from dataclasses import dataclass
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM, SIGUSR1

from groups import Group
from rivals import TTL

Action = Callable[[Group, int], None]


@dataclass(frozen=True)
class Fault:
    """A fault with an `end` is undone after `lasts` seconds, and its holder may work again."""

    title: str
    begin: Action
    end: Action | None = None
    lasts: float = 0.0
    # Seconds from its beginning during which it may yet cost the lock, though the work goes on.
    lingers: float = 0.0


def to_job(number: int) -> Action:
    return lambda group, holder: group.signal_job(holder, number)


def to_host(number: int) -> Action:
    return lambda group, holder: group.signal_host(holder, number)


def crash_majority(group: Group, holder: int) -> None:
    for server in group.majority(holder):
        server.crash()


def restart_majority(group: Group, holder: int) -> None:
    for server in group.majority(holder):
        server.process.wait()
        server.start()


def crash_proxy(group: Group, holder: int) -> None:
    group.proxies[holder].crash()


def restart_proxy(group: Group, holder: int) -> None:
    group.proxies[holder].process.wait()
    group.proxies[holder].start()


FAULTS = {
    "job": Fault("the job crashes", to_job(SIGKILL)),
    "shutdown": Fault("shutdown", to_host(SIGTERM)),
    "member": Fault("the job and its member crash", to_host(SIGKILL)),
    "pause": Fault("holders kept in a pause of 2 s", to_host(SIGSTOP), to_host(SIGCONT), 2.0),
    "proxy": Fault("the leader's proxy restarts", crash_proxy, restart_proxy, 0.3, lingers=TTL),
    "frozen": Fault("the host freezes", to_host(SIGSTOP)),
    "hung": Fault("the job hangs", to_job(SIGUSR1)),
    "outage": Fault("the lock's servers are down for 10 s", crash_majority, restart_majority, 10.0),
}
