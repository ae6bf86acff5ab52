"""Compares a fenced insert with a plain one, and with one that locks a token row by hand."""

import contextlib
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from database import PROXIED, Database, Proxy, start_database, wait_until
from writer import DRIVERS, RUST, Writer

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
ORMS = ["sqlalchemy+asyncpg", "sqlalchemy+psycopg", "django"]
NAMES = [*DRIVERS, "pg-pool", *ORMS]
DELAY_SECONDS = 0.001
SAMPLE_SECONDS = 0.4
INSERT = "INSERT INTO writes VALUES (1, 0)"
ROW_LOCK = "SELECT newest FROM tokens WHERE resource = 'orders' FOR UPDATE"
TABLES = """CREATE TABLE writes (token int, attempt int);
CREATE TABLE tokens (resource text PRIMARY KEY, newest bigint);
INSERT INTO tokens VALUES ('orders', 1)"""
SESSIONS = "SELECT pid FROM pg_stat_activity WHERE usename = 'app'"
HEADER = """| driver | writes a second, 1 / 8 / 32 writers | against a row lock | server CPU against plain \
| among 8, against alone | shared, against exclusive | more round trips, exclusive / shared |
|---|---|---|---|---|---|---|"""


class Sample(NamedTuple):
    """The figures of a steady stream of writes. The last two are for one write."""

    rate: float
    server_seconds: float
    round_trips: float


class Bench:
    def __init__(self, database: Database, proxy: Proxy, admin: Any) -> None:
        self._database, self._proxy, self._admin = database, proxy, admin

    def row(self, name: str, token: int, rounds: int) -> str:
        """Each round takes every sample once, so that a ratio compares neighbours in time."""
        program = [sys.executable, str(HERE / "orm_writer.py")] if name in ORMS else None
        url = self._database.url(PROXIED)
        writer = Writer(name.removesuffix("-pool"), url, token, False, program=program)

        with contextlib.ExitStack() as stack:
            stack.callback(writer.close, prints_log=False)
            assert writer.enter().result() == "done", writer.log()
            wait_until("its session has ended", lambda: not self._column(SESSIONS))
            samples = [self._round(writer, name == "pg-pool") for _ in range(rounds)]

        def median(figure: Callable[[dict[str, Sample]], float]) -> float:
            return statistics.median(map(figure, samples))

        def rate(name: str) -> str:
            return f"{median(lambda it: it[name].rate):.0f}"

        def speed(count: int) -> str:
            return f"{median(lambda it: it[f'fenced {count}'].rate / it[f'lock {count}'].rate):.2f}"

        def cost(name: str, base: str) -> str:
            return f"{median(lambda it: it[name].server_seconds / it[base].server_seconds):.2f}"

        def trips(name: str) -> str:
            return str(round(median(lambda it: it[name].round_trips - it["plain"].round_trips)))

        cells = [
            name,
            " / ".join(rate(f"fenced {count}") for count in (1, 8, 32)),
            " / ".join(speed(count) for count in (1, 8, 32)),
            cost("fenced 1", "plain"),
            cost("fenced 8", "fenced 1"),
            cost("shared", "fenced 1"),
            f"{trips('fenced 1')} / {trips('shared')}",
        ]
        return f"| {' | '.join(cells)} |"

    def _round(self, writer: Writer, is_pooled: bool) -> dict[str, Sample]:
        samples = {
            "shared": self._sample(writer, 1, [INSERT], shared=True, is_pooled=is_pooled),
            "plain": self._sample(writer, 1, [INSERT], resource=None),
        }
        for count in (1, 8, 32):
            samples[f"fenced {count}"] = self._sample(writer, count, [INSERT], is_pooled=is_pooled)
            samples[f"lock {count}"] = self._sample(
                writer, count, [ROW_LOCK, INSERT], resource=None
            )
        return samples

    def _sample(self, writer: Writer, count: int, steps: list[str], **options: object) -> Sample:
        self._admin.execute("TRUNCATE writes")
        calls = [writer.repeat(*steps, **options) for _ in range(count)]

        # A new session fills its caches during its first writes.
        wait_until("all have connected", lambda: len(self._column(SESSIONS)) == count)
        pids, warm = self._column(SESSIONS), self._writes() + 10 + 3 * count
        wait_until("they are warm", lambda: self._writes() >= warm)

        before = self._totals(pids)
        time.sleep(SAMPLE_SECONDS)
        seconds, writes, cpu, trips = (
            b - a for a, b in zip(before, self._totals(pids), strict=True)
        )

        # A pool replaces a connection that it has lost between two writes.
        def have_ended() -> bool:
            self._admin.execute(f"SELECT pg_terminate_backend(pid) FROM ({SESSIONS}) AS own")
            return not self._column(SESSIONS) and not any(call.states.empty() for call in calls)

        wait_until("all have ended", have_ended)
        return Sample(writes / seconds, cpu / writes, trips / writes)

    def _totals(self, pids: list[int]) -> tuple[float, int, float, int]:
        writes = self._writes()
        return time.monotonic(), writes, cpu_seconds(pids), self._proxy.round_trips

    def _writes(self) -> int:
        return self._column("SELECT count(*) FROM writes")[0]

    def _column(self, query: str) -> list[int]:
        return [value for (value,) in self._admin.execute(query)]


def cpu_seconds(pids: list[int]) -> float:
    # This is Linux's id of another process's CPU clock.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def build_rust_writer() -> None:
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
    manifest = f"--manifest-path={ROOT}/tests/support/rust_service/Cargo.toml"
    build = ["cargo", "build", "--locked", "--release", "--bin=fence_writer"]
    subprocess.run([*build, manifest, f"--target-dir={target}"], cwd=ROOT, check=True)
    os.environ["RUST_WRITER"] = str(target / "release/fence_writer")


def compare(names: list[str], rounds: int) -> None:
    subprocess.run([ROOT / ".ci/scripts/clients", "build"], stdout=sys.stderr, check=True)
    if set(names) & set(RUST) and "RUST_WRITER" not in os.environ:
        build_rust_writer()

    print(HEADER)
    with (
        start_database() as database,
        contextlib.closing(Proxy(database, DELAY_SECONDS)) as proxy,
        database.connect("admin") as admin,
    ):
        database.query(TABLES)
        bench = Bench(database, proxy, admin)
        for token, name in enumerate(names, 1):
            print(bench.row(name, token, rounds), flush=True)

        burst = ["node", str(HERE / "burst.mjs"), database.url(), str(len(names) + 1)]
        for kind in ("plain", "fenced") if "pg-pool" in names else ():
            subprocess.run([*burst, kind], check=True)
