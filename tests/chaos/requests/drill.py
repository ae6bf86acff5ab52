"""Stages the faults on one deployment under load."""

import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

import judge
from clients import Client, under_load
from deployment import MEMBERS, PATIENCE, Deployment
from judge import Call, Fault, Figures, Kind, Outcome
from processes import poll

# The time between faults, in which each replica gets new requests and a new stream or two.
PAUSE = 3
# A digest outlasts the streams, so its leader hands over just before its member stops.
LONG_RUNS = {"DIGEST_SECONDS": "25", "HUSTINGS_DRAIN_LIMIT": "1m"}


class Variant(NamedTuple):
    has_tls: bool = False
    keeps_alive: bool = False
    has_long_runs: bool = False


VARIANTS = {
    "plain": Variant(),
    "tls": Variant(has_tls=True),
    "keep-alive": Variant(keeps_alive=True),
    "long-runs": Variant(has_long_runs=True),
}


class Result(NamedTuple):
    calls: list[Call]
    faults: list[Fault]
    figures: list[Figures]
    longest_stop: float
    # Everything but the missed targets.
    problems: list[str]


def run(folder: Path, variant: Variant, counts: Mapping[Kind, int]) -> Result:
    variables = LONG_RUNS if variant.has_long_runs else {}
    with Deployment(folder, variables, variant.has_tls) as deployment:
        return Drill(deployment, variant).run(counts)


class Drill:
    def __init__(self, deployment: Deployment, variant: Variant) -> None:
        self._deployment = deployment
        self._variant = variant
        self._client = Client(deployment.port, variant.keeps_alive)
        self._longest_stop = 0.0
        self._digests = 0

    def run(self, counts: Mapping[Kind, int]) -> Result:
        faults = []
        began = time.time()
        with under_load(self._client):
            for kind, count in counts.items():
                for _ in range(count):
                    time.sleep(PAUSE)
                    faults.append(self._stage(kind))
                    self._deployment.wait_until_ready()
            time.sleep(PAUSE)

        calls = self._client.calls
        problems = [
            *judge.wrong_rows(calls, self._deployment.rows()),
            *self._missed_work(time.time() - began),
            *self._missed_cases(faults),
        ]
        figures = list(judge.measure(calls, faults))
        return Result(calls, faults, figures, self._longest_stop, problems)

    def _stage(self, kind: Kind) -> Fault:
        leader = self._deployment.leader()
        match kind:
            case Kind.TRANSFER:
                return self._transfer(leader)
            case Kind.DEPLOY:
                return self._deploy(leader)
            case Kind.KILL:
                return self._kill(leader)
            case Kind.SILENCE:
                return self._silence(leader)

    def _transfer(self, leader: str) -> Fault:
        began = time.time()
        self._deployment.command("transfer", leader)
        self._wait_for_successor(leader)
        return Fault(Kind.TRANSFER, leader, began, time.time())

    def _deploy(self, leader: str) -> Fault:
        """Restarts the replicas in a fixed order, so leadership may move more than once."""
        began = time.time()
        for member in MEMBERS:
            if self._variant.has_long_runs and self._deployment.leader() == member:
                self._deployment.begin_digest(member)
                self._digests += 1

            signalled = time.time()
            self._deployment.stop(member)
            self._longest_stop = max(self._longest_stop, time.time() - signalled)

            self._deployment.start(member)
            self._deployment.wait_until_ready()
        return Fault(Kind.DEPLOY, leader, began, time.time())

    def _kill(self, leader: str) -> Fault:
        began = time.time()
        self._deployment.kill(leader)
        fault = Fault(Kind.KILL, leader, began, time.time())

        self._wait_for_successor(leader)
        self._deployment.start(leader)
        return fault

    def _silence(self, leader: str) -> Fault:
        with self._deployment.relays[leader].silent():
            began = time.time()
            self._wait_for_successor(leader)
            fault = Fault(Kind.SILENCE, leader, began, time.time())

            # The former leader still gets a third of the requests, and must forward them.
            time.sleep(PAUSE)
        return fault

    def _wait_for_successor(self, leader: str) -> None:
        others = [it for it in MEMBERS if it != leader]
        poll(lambda: any(map(self._deployment.admits, others)), "for a successor", PATIENCE, 0.05)

    def _missed_work(self, duration: float) -> Iterator[str]:
        count = self._deployment.count
        poll(lambda: count("messages WHERE terms IS NULL") == 0, "for the consumer", PATIENCE)

        # Kills and silences cost some runs. `tests/chaos/jobs` accounts for each one.
        if count("usage") < duration / 2 / 2:
            yield f"the job that is due every 2 s ran {count('usage')} times in {duration:.0f} s"
        if count("digests") < self._digests:
            yield f"only {count('digests')} of {self._digests} long runs were stored"

    def _missed_cases(self, faults: list[Fault]) -> Iterator[str]:
        """A drill that staged nothing must not pass."""
        calls = self._client.calls
        outcomes = {it.outcome for it in calls if it.words}
        if not {Outcome.STORED, Outcome.OUTDATED} <= outcomes:
            yield "the drill lacks a good or an outdated answer"

        for fault in faults:
            if fault.kind == Kind.SILENCE and not any(map(fault.excuses, calls)):
                yield "no request hung on the silent database"
