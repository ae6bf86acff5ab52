"""Clusters of hustings and etcd whose Raft leader crashes, for the benchmark of slow disks."""

import json
import signal
from abc import ABC, abstractmethod
from time import monotonic
from typing import Any

from processes import http_get

from groups import Groups
from servers import Server, Servers

REQUEST_TIMEOUT = 5.0


class Cluster(ABC):
    """Three servers. The leader is the one that `is_ready` saw last."""

    servers: list[Server]
    crashed_at: float
    _leader: int
    _term_before: int

    @abstractmethod
    def is_ready(self) -> bool:
        """Whether a leader works, and both other servers could succeed it."""

    @abstractmethod
    def time_to_work(self) -> float | None:
        """Returns the seconds from the crash until a successor worked, if one does yet."""

    @abstractmethod
    def _term(self, at: int) -> int: ...

    def followers(self) -> list[Server]:
        return [self.servers[at] for at in self._survivors()]

    def crash_leader(self) -> None:
        if self.terms_used() > 0:
            raise SystemExit("a leader changed before its crash: run this on a less busy machine")
        self.crashed_at = monotonic()
        self.servers[self._leader].crash()

    def terms_used(self) -> int:
        return max(map(self._term, self._survivors())) - self._term_before

    def _survivors(self) -> list[int]:
        return [at for at in range(len(self.servers)) if at != self._leader]


class HustingsCluster(Cluster):
    """A leader works when its candidate logs a step."""

    def __init__(self, servers: Servers) -> None:
        self._group = Groups(servers).start("hustings", "", needs_own_servers=True)
        self.servers = self._group.servers

    def is_ready(self) -> bool:
        step = self._group.log.last()
        try:
            if step is None or any(get(port, "/ready")[0] != 200 for port in self._group.ports):
                return False
        except OSError:
            return False

        self._leader = step.candidate
        self._term_before = self._term(self._leader)
        return True

    def crash_leader(self) -> None:
        super().crash_leader()
        self._group.signal_job(self._leader, signal.SIGKILL)

    def time_to_work(self) -> float | None:
        for step in self._group.log.steps():
            if step.at > self.crashed_at and step.candidate != self._leader:
                return step.at - self.crashed_at
        return None

    def _term(self, at: int) -> int:
        return int(json.loads(get(self._group.ports[at], "/status")[1])["term"])


class EtcdCluster(Cluster):
    """A leader works when it has committed the first entry of its term."""

    def __init__(self, servers: Servers) -> None:
        self.servers, self._ports = servers.etcd()
        self._commit_before = 0

    def is_ready(self) -> bool:
        try:
            statuses = [self._status(at) for at in range(len(self.servers))]
        except OSError:
            return False
        roles = [status["raftState"] for status in statuses]
        if "StateLeader" not in roles or len({status["lead"] for status in statuses}) > 1:
            return False

        self._leader = roles.index("StateLeader")
        self._term_before = statuses[self._leader]["term"]
        return True

    def crash_leader(self) -> None:
        self._commit_before = self._status(self._leader)["commit"]
        super().crash_leader()

    def time_to_work(self) -> float | None:
        for status in map(self._status, self._survivors()):
            if status["raftState"] == "StateLeader" and status["commit"] > self._commit_before:
                return monotonic() - self.crashed_at
        return None

    def _term(self, at: int) -> int:
        return int(self._status(at)["term"])

    def _status(self, at: int) -> Any:
        # This is the state machine's own view, so reading it does not wait for the disk.
        return json.loads(get(self._ports[at], "/debug/vars")[1])["raft.status"]


def get(port: int, path: str) -> tuple[int, bytes]:
    """Returns the status and the body of a response."""
    return http_get(port, path, REQUEST_TIMEOUT)
