"""Injects seeded faults into clusters of three members, and judges what the work wrote."""

import argparse
import contextlib
import json
import os
import random
import signal
import statistics
import sys
import time
from collections import Counter, defaultdict
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from harness import CLIENTS, DRIVERS, NODE_CLUSTER, TIMEOUT, Lab, now, wait_until
from judge import Fault, Line, judge
from processes import descendants
from proxy import Network
from stalls import measuring_stalls
from store import Store

# The times of docs/internals/lease-protocol.md at the default tolerance, in seconds.
AT_ONCE, LEASE, TOLERANCE, WORK_TIMEOUT = 0.0, 2.7, 2.0, 2.0
# The time after which a member replaces a holder that it no longer hears from.
SILENCE = WORK_TIMEOUT + TOLERANCE
BACKOFF_MIN, BACKOFF_MAX = 0.1, 5.0
# Seconds added to each limit, for the election, the work's current step and a busy machine.
SLACK = 1.0
WORKERS = 2

# Each kind of fault is a method of Run. Its values are:
# - the seconds within which the work must resume, before slack and backoff are added
# - whether the holder (the process that runs the work) must be "replaced", "kept" or "either"
# - whether the member counts the fault as a failure of its work, which lengthens its backoff
KINDS = {
    "kill_holder": (AT_ONCE, "replaced", True),
    "kill_holder_with_child": (AT_ONCE, "replaced", True),
    "kill_member": (LEASE, "replaced", False),
    "kill_both": (LEASE, "replaced", False),
    "freeze_holder": (SILENCE, "replaced", True),
    "freeze_member": (LEASE, "replaced", False),
    "freeze_both": (LEASE, "replaced", False),
    "cut_off": (LEASE, "replaced", False),
    "block_for_long": (SILENCE, "replaced", True),
    "block_past_lease": (LEASE + 0.3, "kept", False),
    "pause_both": (1.5, "kept", False),
    "fail_work": (AT_ONCE, "replaced", True),
    "recycle_worker": (AT_ONCE, "replaced", False),
    "transfer": (AT_ONCE, "replaced", False),
    "rolling_deploy": (AT_ONCE, "either", False),
}


class Replica:
    """A member and its workers, which it starts itself (`--standby`) or stands beside."""

    def __init__(self, lab, member, workers, is_sidecar):
        self.lab, self.member, self.workers, self.is_sidecar = lab, member, workers, is_sidecar
        member.arguments += [f"--work-timeout={WORK_TIMEOUT:.0f}s"]
        member.arguments += [] if is_sidecar else ["--standby", "--", *workers]

    def start(self):
        self.member.start()
        if self.is_sidecar:
            environment = {"HUSTINGS_SOCKET": self.member.socket}
            self.app = self.lab.spawn(f"{self.member.name}-app", self.workers, environment)

    def stop(self):
        """Signals everything at once, as Kubernetes does."""
        self.member.signal(signal.SIGTERM)
        if self.is_sidecar:
            os.killpg(self.app.pid, signal.SIGTERM)
            self.app.wait(TIMEOUT)
        self.member.process.wait(TIMEOUT)

    def pids(self):
        return descendants((self.app if self.is_sidecar else self.member.process).pid)


def choose_workers(rng, clients):
    if "node" in clients and rng.random() < 0.25:
        return NODE_CLUSTER
    commands = [json.dumps(CLIENTS[rng.choice(clients)].stoppable) for _ in range(WORKERS)]
    return [sys.executable, str(DRIVERS / "prefork.py"), *commands]


class Run:
    """One cluster under faults. Its seed gives its layout and every choice."""

    def __init__(self, lab, seed, clients, slack):
        self.lab, self.rng, self.slack = lab, random.Random(seed), slack
        self.store, self.faults, self.holders = Store(lab), [], []
        # How often each member's backoff may have doubled. A failure adds one, and one more for
        # each other member whose work has failed.
        self.doublings = Counter()
        self.network = lab.keep(contextlib.closing(Network()))
        self.replicas = {
            it.name: Replica(lab, it, choose_workers(self.rng, clients), self.rng.random() < 0.5)
            for it in lab.cluster(route=self.network.route)
        }
        for replica in self.replicas.values():
            replica.start()

    def settle(self):
        """Waits until every member can vote, every worker runs, and one of them writes."""
        for replica in self.replicas.values():
            wait_until(replica.member.is_ready, f"{replica.member.name} is ready")
            wait_until(
                lambda it=replica: len(self.store.drivers.keys() & it.pids()) >= WORKERS,
                f"the workers of {replica.member.name} run",
            )
        writes = self.store.writes
        wait_until(lambda: self.store.writes >= writes + 3, "the work writes")

    def inject(self, kind):
        time.sleep(self.rng.uniform(0, 0.25))
        self.pid, self.fence, name = self.store.holder
        self.member = self.replicas[name].member
        self.holders.append(describe(self.pid, self.replicas[name]))
        limit, outcome, fails = KINDS[kind]
        if fails:
            self.doublings[name] += len({name, *self.doublings})
        self.began = now()
        try:
            getattr(self, kind)()
            self.settle()
        finally:
            limit += self.slack + self.backoff(kind)
            self.faults.append(Fault(kind, self.began, now(), self.fence, outcome, limit))

    def backoff(self, kind):
        """The wait that docs/work.md allows a member whose own work has failed."""
        starters = self.replicas.keys() if kind == "rolling_deploy" else {self.store.holder[2]}
        doublings = max(self.doublings[name] for name in starters)
        return min(BACKOFF_MIN * 2**doublings, BACKOFF_MAX) if doublings else 0.0

    def await_successor(self):
        wait_until(lambda: self.store.holder[1] > self.fence, "a successor writes")
        time.sleep(self.rng.uniform(0, 0.3))

    def prepare(self, command, argument=None):
        """Gives the holder an order. The fault begins after that."""
        self.store.order(command, argument)
        time.sleep(0.1)
        self.began = now()

    def maybe_start_long_job(self):
        """A job that outlasts the lease and never confirms it, so that it has to be cancelled."""
        if self.rng.random() < 0.5:
            self.prepare("steps", 200)

    def restart_member(self):
        if self.rng.random() < 0.5:
            self.await_successor()
        self.member.start()
        self.await_successor()

    @contextlib.contextmanager
    def frozen(self, *pids):
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        yield
        for index, pid in enumerate(self.rng.sample(pids, len(pids))):
            time.sleep(self.rng.uniform(0, 0.3) if index else 0)
            os.kill(pid, signal.SIGCONT)

    def kill_holder(self):
        os.kill(self.pid, signal.SIGKILL)
        # A child keeps the control socket too.
        self.store.drivers.pop(self.pid, None)
        self.await_successor()

    def kill_holder_with_child(self):
        self.prepare("child")
        wait_until(lambda: descendants(self.pid), "the holder has a child")
        self.began = now()
        self.kill_holder()

    def kill_member(self):
        self.maybe_start_long_job()
        self.member.signal(signal.SIGKILL)
        self.restart_member()

    def kill_both(self):
        with self.frozen(self.member.process.pid):
            os.kill(self.pid, signal.SIGKILL)
            os.kill(self.member.process.pid, signal.SIGKILL)
        self.member.process.wait()
        self.restart_member()

    def freeze_holder(self):
        with self.frozen(self.pid):
            self.await_successor()

    def freeze_member(self):
        self.maybe_start_long_job()
        with self.frozen(self.member.process.pid):
            self.await_successor()

    def freeze_both(self):
        self.maybe_start_long_job()
        with self.frozen(self.pid, self.member.process.pid):
            self.await_successor()

    def cut_off(self):
        self.maybe_start_long_job()
        self.network.isolate(self.member.name, resets=self.rng.random() < 0.5)
        self.await_successor()
        self.network.heal()

    def block_for_long(self):
        seconds = SILENCE + 1
        self.store.order("block", seconds)
        self.began = now()
        time.sleep(seconds)
        self.await_successor()

    def block_past_lease(self):
        self.store.order("block", LEASE + 0.3)
        time.sleep(LEASE + 0.3)

    def pause_both(self):
        with self.frozen(self.pid, self.member.process.pid):
            time.sleep(1.2)

    def fail_work(self):
        self.store.order("fail", "injected")
        self.began = now()
        self.await_successor()

    def recycle_worker(self):
        os.kill(self.pid, signal.SIGTERM)
        wait_until(lambda: self.pid not in self.store.drivers, "the worker has ended")
        self.await_successor()

    def transfer(self):
        # A transfer is refused if the work has failed recently on both other members.
        others = [each.member for each in self.replicas.values() if each.member is not self.member]
        have_failed = all(other.get("/status")[1]["work"].get("last_failure") for other in others)
        self.member.admin("resign" if have_failed else "transfer")
        self.await_successor()

    def rolling_deploy(self):
        for name in self.rng.sample(sorted(self.replicas), 3):
            self.replicas[name].stop()
            self.replicas[name].start()
            self.settle()


def describe(pid, replica):
    command = Path(f"/proc/{pid}/cmdline").read_text()
    client = next(name for name, it in CLIENTS.items() if it.command[-1] in command)
    return f"{client}, {'sidecar' if replica.is_sidecar else 'standby'}"


def run_cluster(seed, kinds, clients=tuple(CLIENTS), slack=SLACK, environment=None):
    """Returns the faults, their holders, the verdict, and the logs if there is a violation."""
    with Lab() as lab:
        lab.environment |= environment or {}
        run, stuck = Run(lab, seed, clients, slack), []
        with measuring_stalls(lab.directory, now) as stalls:
            try:
                run.settle()
                for kind in kinds:
                    run.inject(kind)
            except TimeoutError as error:
                stuck = [f"stuck: {error}"]
        rows = run.store.rows()
        # The last line may be incomplete.
        texts = Path(lab.environment["DRIVER_LOG"]).read_text().split("\n")[:-1] if rows else []
        verdict = judge([Line.parse(text) for text in texts], rows, run.faults, stalls)
        verdict.violations.extend(stuck)
        return run.faults, run.holders, verdict, lab.logs() if verdict.violations else ""


def report(results):
    times, holders = defaultdict(list), Counter()
    for faults, described, verdict, _ in results:
        for fault, holder, seconds in zip(faults, described, verdict.resumed, strict=True):
            times[fault.kind].append(seconds)
            holders[holder] += 1
    print(f"{'seconds until work resumed':28}{'faults':>7}{'stated':>8}{'median':>8}{'max':>8}")
    for kind in filter(times.__contains__, KINDS):
        figures = KINDS[kind][0], statistics.median(times[kind]), max(times[kind])
        print(f"{kind:28}{len(times[kind]):7}" + "".join(f"{it:8.2f}" for it in figures))
    print("holders:", "; ".join(f"{count} {holder}" for holder, count in sorted(holders.items())))
    verdicts = [verdict for _, _, verdict, _ in results]
    print(
        f"{holders.total()} faults, {sum(it.fences for it in verdicts)} fences,",
        f"{sum(it.overlaps for it in verdicts)} overlaps,",
        f"{sum(it.refused for it in verdicts)} writes refused,",
        f"{sum(len(it.violations) for it in verdicts)} violations",
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--faults", type=int, default=75)
    parser.add_argument("--seed", type=int, default=1, help="the first cluster's; the next has +1")
    parser.add_argument("--jobs", type=int, default=5, help="clusters at a time")
    parser.add_argument("--slack", type=float, default=SLACK, help="seconds beyond a stated time")
    arguments = parser.parse_args()
    if arguments.faults < 1:
        parser.error("--faults must be at least 1")
    with ProcessPoolExecutor(arguments.jobs) as pool:
        runs = {}
        for seed, done in enumerate(range(0, arguments.faults, len(KINDS)), arguments.seed):
            kinds = random.Random(seed).sample(list(KINDS), len(KINDS))[: arguments.faults - done]
            runs[seed] = pool.submit(run_cluster, seed, kinds, slack=arguments.slack)
    results = [run.result() for run in runs.values()]
    for seed, (faults, _, verdict, logs) in zip(runs, results, strict=True):
        if verdict.violations:
            print(f"=== seed {seed}: {' '.join(it.kind for it in faults)}\n{logs}", file=sys.stderr)
        for violation in verdict.violations:
            print(f"--seed {seed} --faults {len(KINDS)}: {violation}")
    report(results)
    return any(verdict.violations for _, _, verdict, _ in results)


if __name__ == "__main__":
    sys.exit(main())
