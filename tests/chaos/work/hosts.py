"""Three members on hosts whose disks, clocks and links can fail, watched by Prometheus.

This is the base of the two stages of random incidents. A preloaded library (host.c) takes a
member's faults from the files NODE.disk and NODE.clock, and routes its connections through
`proxies`. The *views* are the answers of `status`, `why` and the alerts.
"""

import contextlib
import shutil
import signal
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from agreement import Sample, lasting_disagreements, time_to_agree
from kinds import Kind
from link import Link
from processes import process_tree, signal_all
from prometheus import Prometheus
from stage import HOST, Stage, until
from views import ask_status, ask_why

NODES = "abc"


class Lab(NamedTuple):
    """The equipment that all incidents share."""

    library: Path
    prometheus: Prometheus


class Over(Exception):
    """Ends a fault that still goes on after the views were read."""


class Hosts(Stage):
    def __init__(self, setup: str, way: str, directory: Path, lab: Lab) -> None:
        super().__init__(Kind("random", "", "", setup=setup), way, directory, None, None)
        self.library, self.prometheus = lab
        self.acts: list[dict[str, Any]] = []
        self.over = threading.Event()
        self.proxies: dict[tuple[str, str], Link] = {}

    def prepare(self) -> None:
        super().prepare()
        for node in NODES:
            (self.dir / f"{node}.clock").write_bytes(bytes(8))
        self.prometheus.watch(self.dir.name, [self.address[node] for node in NODES])

    def await_scrapes(self) -> None:
        until(lambda: self.prometheus.members(self.dir.name) == len(NODES), "the first scrapes")

    def close(self) -> None:
        self.prometheus.forget(self.dir.name)
        self.kill(*self.running())
        for link in self.proxies.values():
            link.close()
            link.cuts.clear()
        self.collector.shutdown()
        self.collector.server_close()

    def read_views(self, answering: list[str], into: Path) -> dict[str, Any]:
        """Samples the views until they have agreed or had time to, and copies the records."""
        began = time.time()
        samples = [self.sample(answering)]
        while lasting_disagreements(samples) and samples[-1].at < began + time_to_agree(samples):
            self.wait(2)
            samples.append(self.sample(answering))

        into.mkdir(exist_ok=True)
        for node in NODES:
            shutil.copy(self.dir / node / "hustings.journal", into / f"{node}.journal")
        self.wait(1.5)  # the exporters' batches
        with self.lock:
            shutil.copy(self.dir / "collected", into / "spans.jsonl")

        stored = [sample._asdict() for sample in samples]
        return {"end": samples[-1].at, "answering": answering, "samples": stored}

    def sample(self, answering: list[str]) -> Sample:
        alerts = self.prometheus.alerts(self.dir.name)
        node = next((it for it in answering if it in self.running()), None)
        status = ask_status(self.address[node]) if node else None
        why = ask_why(self.address[node]) if node else None
        return Sample(time.time(), status, why, alerts)

    @contextlib.contextmanager
    def act(self, kind: str, node: str) -> Iterator[dict[str, Any]]:
        """Records the start and the end of a fault or an operator's step, for truth.json."""
        act = {"kind": kind, "node": node, "begin": time.time(), "end": None}
        self.acts.append(act)
        yield act
        act["end"] = time.time()

    def hold(self, seconds: float | None) -> None:
        """Waits, without a limit if `seconds` is None. Raises `Over` once the incident ends."""
        if self.over.wait(seconds):
            raise Over

    # The processes.

    def launch(self, node: str, command: list[str], env: dict[str, str], **options: Any) -> None:
        env["LD_PRELOAD"] = str(self.library)
        env["TMPDIR"] = str(self.dir)
        env["CHAOS_DISK"] = str(self.dir / f"{node}.disk")
        env["CHAOS_CLOCK"] = str(self.dir / f"{node}.clock")
        for (source, _), link in self.proxies.items():
            if source == node:
                env[f"CHAOS_ROUTE_{link.target}"] = str(link.port)

        # Linux shares the CPU among sessions. In a common one, a build would starve the members.
        super().launch(node, command, env, start_new_session=True, **options)

        while node in self.running() and not self.listens(node):
            self.hold(0.02)
        self.close_links(node)
        if node in self.running():
            for link in self.links_to(node):
                link.open()

    def stop(self, *nodes: str) -> None:
        for node in nodes:
            self.processes[node].terminate()
            while node in self.running():
                self.hold(0.02)
            self.close_links(node)

    def kill(self, *nodes: str) -> None:
        for node in nodes:
            self.close_links(node)
            signal_all(process_tree(self.processes[node].pid), signal.SIGKILL)
            self.processes[node].wait()

    def close_links(self, node: str) -> None:
        for link in self.links_to(node):
            link.close()

    def links_to(self, node: str) -> list[Link]:
        return [link for (_, target), link in self.proxies.items() if target == node]

    def listens(self, node: str) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((HOST, self.port(node))) == 0

    def port(self, node: str) -> int:
        return int(self.listen[node].split(":")[1])

    def last_start(self) -> list[str]:
        """Returns the words of the newest start in work.log: its time, its member and so on."""
        lines = (self.dir / "work.log").read_text().splitlines()
        return next((line.split() for line in reversed(lines) if line.endswith("start")), [])
