"""Compares the fence with that of the last release, on one server and in turns."""

import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any

from database import Database, start_database, wait_until
from writer import RELEASE, Writer, build_released_node_package
from writes import INSERT, ROOT, SESSIONS, cpu_seconds

WRITES = 50_000
SAMPLE_WRITES = 500
SLOW = "SELECT pg_sleep(600)"
RESET = """DROP TABLE IF EXISTS writes, raft_fence, raft_fence_group;
CREATE TABLE writes (token int, attempt int)"""


class Bench:
    def __init__(self, database: Database, admin: Any) -> None:
        self._database, self._admin = database, admin

    def write_cost(self, driver: str, is_released: bool) -> float:
        """Returns the server's CPU time for one write, in milliseconds."""
        self._database.query(RESET)
        with self._writer(driver, 1, is_released) as writer:
            return self._costs(writer, [SAMPLE_WRITES])[0]

    def growth(self, driver: str, is_released: bool) -> float:
        """Returns the cost of the last writes beside an open snapshot, against that of the first."""
        self._database.query(RESET)
        with (
            self._writer(driver, 1, is_released) as writer,
            self._database.connect("admin") as dump,
        ):
            dump.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM writes")
            first, last = self._costs(writer, [SAMPLE_WRITES, WRITES - SAMPLE_WRITES])
        return last / first

    def takeover(self, driver: str, is_released: bool) -> float:
        """Returns the seconds until a successor has entered, beside a writer frozen in a statement."""
        self._database.query(RESET)
        with (
            self._writer(driver, 1, is_released) as old,
            self._writer(driver, 2, is_released, enters=False) as new,
        ):
            old.write(SLOW)
            wait_until("it runs", lambda: self._column(f"{SESSIONS} AND wait_event = 'PgSleep'"))
            old.freeze()

            began = time.monotonic()
            assert new.enter().result() == "done", new.log()
            return time.monotonic() - began

    def _costs(self, writer: Writer, marks: list[int]) -> list[float]:
        """Samples a stream of writes on one connection, after each of these numbers of writes."""
        writer.repeat(INSERT)
        wait_until("it writes", self._writes)
        pids = self._column(SESSIONS)

        def totals_after(count: int) -> tuple[int, float]:
            while self._writes() < count:
                time.sleep(0.1)
            return self._writes(), cpu_seconds(pids)

        costs = []
        for mark in marks:
            writes_before, cpu_before = totals_after(mark)
            writes, cpu = totals_after(writes_before + SAMPLE_WRITES)
            costs.append(1000 * (cpu - cpu_before) / (writes - writes_before))
        return costs

    @contextlib.contextmanager
    def _writer(
        self, driver: str, token: int, is_released: bool, enters: bool = True
    ) -> Iterator[Writer]:
        writer = Writer(driver, self._database.url(), token, False, is_released=is_released)
        try:
            # A Rust writer must see committed tables once before it takes the short path.
            for _ in range(2 if enters else 0):
                assert writer.enter().result() == "done", writer.log()
            wait_until("no session is left", lambda: not self._column(SESSIONS))
            yield writer
        finally:
            writer.close(prints_log=False)

    def _writes(self) -> int:
        return self._column("SELECT count(*) FROM writes")[0]

    def _column(self, query: str) -> list[int]:
        return [value for (value,) in self._admin.execute(query)]


def compare(drivers: list[str], rounds: int) -> None:
    subprocess.run([ROOT / ".ci/scripts/clients", "build"], stdout=sys.stderr, check=True)

    with (
        tempfile.TemporaryDirectory() as checkouts,
        start_database() as database,
        database.connect("admin") as admin,
    ):
        export = f'source .ci/scripts/common; export_commit {RELEASE} "$0/{RELEASE}"'
        subprocess.run(["bash", "-c", export, checkouts], cwd=ROOT, check=True)
        os.environ["RELEASED_CHECKOUTS"] = checkouts
        build_released_node_package()

        bench = Bench(database, admin)
        figures = [
            ("server CPU of a write, ms", bench.write_cost, rounds),
            ("seconds until a successor has entered", bench.takeover, rounds),
            (
                f"server CPU of write {WRITES:,} beside a snapshot, against the first",
                bench.growth,
                1,
            ),
        ]
        print(f"| figure | driver | {RELEASE} | this checkout | load |\n|---|---|---|---|---|")
        for name, measure, count in figures:
            for driver in drivers:
                pairs = [(measure(driver, True), measure(driver, False)) for _ in range(count)]
                old, new = map(statistics.median, zip(*pairs, strict=True))
                load = os.getloadavg()[0]
                print(f"| {name} | {driver} | {old:.2f} | {new:.2f} | {load:.1f} |", flush=True)
