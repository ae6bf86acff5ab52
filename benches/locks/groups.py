"""A group: the three candidates of one trial, and the servers of their lock.

A candidate, or job, is a process that contends for the lock, and `holder` is the index of the one
that has it. A *view* is the list of ports at which one host reaches the servers. The hosts' views
differ if each goes through its own proxy.
"""

import multiprocessing
import os
from dataclasses import dataclass
from functools import partial

import candidates
from candidates import Contend, under_hustings, under_lock
from rivals import AdvisoryLock, EtcdLock, LeaseRow, Lock
from servers import NAMES, Server, Servers, free_port
from work import Log, Work

# The name of each system on the command line, and its title in the table.
SYSTEMS = {
    "hustings": "hustings",
    "hustings-elected": "hustings, fenced work",
    "etcd": "etcd lock",
    "advisory": "advisory lock",
    "advisory-timeout": "advisory lock, session timeout",
    "row": "lease row",
}
# The systems that are hustings, each with its `--start-when` setting.
START_WHEN = {"hustings": "exclusive", "hustings-elected": "elected"}


@dataclass
class Group:
    log: Log
    # The candidates' process ids.
    jobs: list[int]
    servers: list[Server]
    ports: list[int]
    # Whether each job has one of the servers on its host.
    has_members: bool
    # The proxy on each job's host, if the trial has proxies.
    proxies: list[Server]

    def signal_job(self, holder: int, number: int) -> None:
        os.kill(self.jobs[holder], number)

    def signal_host(self, holder: int, number: int) -> None:
        # The member comes first, or it could see its job end and hand over.
        if self.has_members:
            os.kill(self.servers[holder].process.pid, number)
        self.signal_job(holder, number)

    def majority(self, holder: int) -> list[Server]:
        """Returns the only server, or the two that do not have the holder's number."""
        if len(self.servers) == 1:
            return self.servers
        return self.servers[:holder] + self.servers[holder + 1 :]


class Groups:
    """Starts groups, which end with `servers`. They share etcd and PostgreSQL where they may."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        # The shared servers and their ports: etcd's under True, and PostgreSQL's under False.
        self._shared: dict[bool, tuple[list[Server], list[int]]] = {}

    def start(
        self, system: str, name: str, needs_own_servers: bool, needs_proxies: bool = False
    ) -> Group:
        contenders: list[Contend]
        if system in START_WHEN:
            proxies, views = self._member_proxies() if needs_proxies else ([], [])
            servers, ports, sockets = self._servers.hustings(START_WHEN[system], views)
            contenders = [partial(under_hustings, socket) for socket in sockets]
        else:
            servers, ports = self._lock_servers(system == "etcd", needs_own_servers)
            direct = [ports] * len(NAMES)
            proxies, views = self._client_proxies(ports) if needs_proxies else ([], direct)
            locks = [lock(system, view[at:] + view[:at], name) for at, view in enumerate(views)]
            contenders = [partial(under_lock, each) for each in locks]

        log = Log()
        self._servers.callback(log.close)
        jobs = [self._fork(contend, Work(log, at)) for at, contend in enumerate(contenders)]
        return Group(log, jobs, servers, ports, has_members=system in START_WHEN, proxies=proxies)

    def _member_proxies(self) -> tuple[list[Server], list[list[int]]]:
        """Returns each member's proxy, which carries both directions, and its peer list's ports."""
        public = [free_port() for _ in NAMES]
        views = [[free_port() for _ in NAMES] for _ in NAMES]
        proxies = []
        for at, view in enumerate(views):
            outbound = {view[peer]: port for peer, port in enumerate(public) if peer != at}
            proxies.append(self._servers.proxy({public[at]: view[at], **outbound}))
        return proxies, views

    def _client_proxies(self, ports: list[int]) -> tuple[list[Server], list[list[int]]]:
        """Returns each candidate's proxy, and the ports at which that offers the servers."""
        views = [[free_port() for _ in ports] for _ in NAMES]
        return [self._servers.proxy(dict(zip(view, ports, strict=False))) for view in views], views

    def _lock_servers(self, is_etcd: bool, are_own: bool) -> tuple[list[Server], list[int]]:
        start = self._servers.etcd if is_etcd else self._servers.postgres
        if are_own:
            return start()
        if is_etcd not in self._shared:
            self._shared[is_etcd] = start()
        return self._shared[is_etcd]

    def _fork(self, contend: Contend, work: Work) -> int:
        # A new interpreter for each candidate would take more CPU time than all the trials.
        job = multiprocessing.get_context("fork").Process(
            target=candidates.run, args=(contend, work)
        )
        job.start()
        self._servers.callback(job.join)
        self._servers.callback(job.kill)
        assert job.pid is not None, "a started process has an id"
        return job.pid


def lock(system: str, ports: list[int], name: str) -> Lock:
    if system == "etcd":
        return EtcdLock(ports, name)
    if system == "row":
        return LeaseRow(ports[0], name)
    return AdvisoryLock(ports[0], name, has_timeout=system == "advisory-timeout")
