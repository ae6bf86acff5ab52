"""The jobs of a typical service, scaled in time, under deploys, outages and an operator's orders."""

import contextlib
import json
import os
import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from signal import SIGTERM

from account import DEFAULT_ATTEMPTS, Answer
from cluster import APPLICATIONS, NODES, Cluster, until
from evidence import Job, Line, Record, parse_time
from judge import Fault
from nemesis import Nemesis

DRAIN_LIMIT = 3
FREQUENT = Job("frequent", 2, 0, 150)
NIGHTLY = Job("nightly", 24, 0, 4500, retry_for=15)
MONTHLY = Job("monthly", 30 * 86400, 0, 1500, retry_for=60)
CONSUMER = Job("consumer", 0, 0, 0)
JOBS = [NIGHTLY, FREQUENT, MONTHLY, CONSUMER]

# These may cost no run that the operator has not given up.
CLEAN = ["planned_stops", "waiting_move", "cancel_and_retry", "orders", "orders_in_deploy"]
OUTAGES = ["database_outage", "broken_host", "orders_in_outage"]
CRASHES = ["orders_in_crash", "pause_across_crash"]
KINDS = [*CLEAN, *OUTAGES, *CRASHES]
ACTIONS = ["run", "run", "retry", "retry", "pause", "resume", "cancel", "cancel"]


class Reference(Nemesis):
    def __init__(self, cluster: Cluster, seed: str) -> None:
        super().__init__(cluster, seed)
        self.nightly = cluster.jobs[0]
        self.paused: set[Job] = set()

    def cause(self, name: str) -> None:
        disturbed = [] if name in CLEAN else list(self.entries)
        began = time.time()
        try:
            getattr(self, name)()
            for job in list(self.paused):
                self.insist("resume", job)
            self.settle()

            # A second crash would delay an ordered run of the monthly job by five minutes.
            if name in CRASHES and MONTHLY in self.cluster.jobs:
                self.await_orders(MONTHLY)
        finally:
            self.faults.append(Fault(name, began, time.time(), disturbed, crashes=name in CRASHES))

    def settle(self) -> None:
        since = time.time()
        until(lambda: all(map(self.cluster.can_work, NODES)), "every application")
        if CONSUMER in self.cluster.jobs:
            self.next_line(CONSUMER, "step")
            self.next_entry(
                FREQUENT, lambda it: it.outcome == "succeeded" and it.due > since, False
            )

    def await_successes(self) -> None:
        """Waits until every ordered run has ended."""
        self.settle()
        for job in self.cluster.jobs:
            self.await_orders(job)

    # Faults that aim at the nightly run.

    def planned_stops(self) -> None:
        """Cuts one run off more often than it has attempts."""
        self.cluster.set_mode(self.nightly, "hold")
        for _ in range(DEFAULT_ATTEMPTS + 1):
            line = self.next_line(self.nightly, "step")
            began = time.time()
            self.stop_as_planned(line)

            ticks = [it.time for it in self.lines_since(began, CONSUMER) if it.pid == line.pid]
            goes_on = max(ticks, default=0) > began + DRAIN_LIMIT / 4
            if CONSUMER in self.cluster.jobs and not goes_on:
                raise RuntimeError("the consumer stopped while a handover waited for a run")

        self.cluster.set_mode(self.nightly, "")
        self.expect_end(line)

    def stop_as_planned(self, line: Line) -> None:
        has_application = self.cluster.way in APPLICATIONS
        how = self.random.choice(["restart", "drain", *["recycle"] * has_application])
        if how == "restart":
            self.restart(line.node)
        elif how == "drain":
            address = self.cluster.address(line.node)
            self.cluster.cli("drain", address, "--force").check_returncode()
            self.cluster.cli("undrain", address).check_returncode()
        else:
            os.kill(line.pid, SIGTERM)
            until(lambda: not os.path.exists(f"/proc/{line.pid}"), "the application to exit")

    def waiting_move(self) -> None:
        """A transfer or a drain without --now cuts off no run, however long it takes."""
        successor = self.random.choice(NODES.replace(self.cluster.leader(), ""))
        self.forget_failure(successor)
        until(lambda: self.cluster.can_work(successor), f"the application on {successor}")

        line = self.next_line(self.nightly, "start")
        address = self.cluster.address(line.node)
        if self.random.random() < 0.5:
            self.cluster.hand_over(successor, waits=True)
        else:
            self.cluster.cli("drain", address).check_returncode()
            self.cluster.cli("undrain", address).check_returncode()

        lines = [it for it in self.cluster.lines() if it.node == line.node and it.time >= line.time]
        begun = {(it.job, it.due) for it in lines if it.due and it.event == "start"}
        if cut_off := begun - {(it.job, it.due) for it in lines if it.event == "end"}:
            raise RuntimeError(f"a move that waits has cut off {cut_off}")

    def database_outage(self) -> None:
        """The outage takes the default attempts of a run, so that only `retry_for` can save it."""
        line = self.next_line(self.nightly, "start")

        def failures() -> int:
            return sum(it.event == "fail" for it in self.lines_since(line.time, self.nightly))

        with self.cluster.without_database(NODES):
            until(lambda: failures() >= DEFAULT_ATTEMPTS, "three failures")
        self.next_line(self.nightly, "end")

    def broken_host(self) -> None:
        """The idle monthly job must not keep the others on a host without a database."""
        line = self.next_line(self.nightly, "start")
        with self.cluster.without_database(line.node):
            self.expect_end(line)

    def cancel_and_retry(self) -> None:
        self.await_orders(self.nightly)
        self.cluster.set_mode(self.nightly, "hold")
        self.insist("run", self.nightly)
        self.next_line(self.nightly, "step")
        self.insist("cancel", self.nightly, "--wait")
        self.cluster.set_mode(self.nightly, "")

        self.await_orders(self.nightly)
        if self.insist("retry", self.nightly, "--force", "--wait").result != "succeeded":
            raise RuntimeError("the retry of a cancelled run did not succeed")

    def pause_across_crash(self) -> None:
        """Orders must outlive the leader that has just acknowledged them."""
        self.await_orders(self.nightly)
        for job in self.cluster.jobs:
            self.insist("pause", job)
        self.insist("run", self.nightly)
        self.crash()
        self.await_orders(self.nightly)

    # Random orders.

    def orders(self) -> None:
        self.give_random_orders(self.random)

    def orders_in_deploy(self) -> None:
        with self.operator():
            for node in self.random.sample(NODES, 3):
                self.restart(node)

    def orders_in_outage(self) -> None:
        nodes = self.random.choice([NODES, self.cluster.leader()])
        with self.operator(), self.cluster.without_database(nodes):
            time.sleep(self.random.uniform(2, 5))

    def orders_in_crash(self) -> None:
        with self.operator():
            time.sleep(self.random.uniform(0, 3))
            self.crash()

    @contextlib.contextmanager
    def operator(self) -> Iterator[None]:
        with ThreadPoolExecutor() as pool:
            orders = pool.submit(self.give_random_orders, random.Random(self.random.random()))
            yield
            orders.result()

    def give_random_orders(self, rng: random.Random) -> None:
        for _ in range(12):
            time.sleep(rng.uniform(0, 0.7))
            action = rng.choice(ACTIONS)
            job = rng.choice(self.cluster.jobs)
            flags = ["--force"] if action == "retry" and rng.random() < 0.5 else []
            repeats = rng.random() < 0.3

            record = self.order(action, job, *flags)
            if record and repeats:
                self.order(action, job, *flags, repeated=record.id)

    # Steps.

    def order(self, action: str, job: Job, *flags: str, repeated: str = "") -> Record | None:
        """Gives an order through each member in turn, until it is acknowledged or refused."""
        number = len(self.answers)
        order_id = repeated or f"{action}-{number}"
        for turn in range(number, number + 60):
            address = self.cluster.address(NODES[turn % len(NODES)])
            done = self.cluster.cli(
                "job", action, address, job.name, "--json", "--id", order_id, *flags
            )
            with (self.cluster.folder / "orders.txt").open("a") as log:
                print(time.time(), done, file=log)
            if done.stdout or f"job {job.name} " in done.stderr:
                break
            time.sleep(0.2)
        else:
            raise RuntimeError(f"no member has answered {order_id}: {done.stderr}")

        record = parse_record(done.stdout) if done.stdout else None
        self.answers.append(Answer(order_id, job.name, time.time(), record))
        if done.returncode != (0 if record else 1):
            raise RuntimeError(f"{order_id} has the wrong exit status: {done}")

        if action == "pause":
            self.paused.add(job)
        elif action == "resume":
            self.paused.discard(job)
        return record

    def insist(self, action: str, job: Job, *flags: str) -> Record:
        record = self.order(action, job, *flags)
        if record is None:
            raise RuntimeError(f"{action} of {job.name} was refused: see orders.txt")
        return record

    def await_orders(self, job: Job) -> None:
        given = {it.id for it in self.answers if it.job == job.name and it.record}

        def are_done() -> bool:
            orders = [it for entry in self.entries[job.name] for it in entry.orders]
            return given <= {it.id for it in orders if it.result or not it.due}

        until(are_done, f"the orders about {job.name}")

    def crash(self) -> None:
        leader = self.cluster.leader()
        victims = self.random.choice([leader, leader, NODES])
        self.cluster.kill(victims)
        self.cluster.start(victims)

    def expect_end(self, line: Line) -> None:
        def ends() -> list[Line]:
            return [it for it in self.lines_since(line.time, self.nightly) if it.event == "end"]

        if until(ends, f"the end of {line.due}")[0].due != line.due:
            raise RuntimeError(f"the nightly run {line.due} is lost")

    def lines_since(self, since: float, job: Job) -> list[Line]:
        return [it for it in self.cluster.lines() if it.time >= since and it.job == job.name]


def parse_record(text: str) -> Record:
    order = json.loads(text)
    due = parse_time(order.get("due") or "0")
    return Record(order["id"], order["action"], parse_time(order["at"]), due, order.get("result"))
