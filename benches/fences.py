"""Measures the fence: see benches/README.md.

Without an argument, it times 40 concurrent LangGraph conversations with and without the fence.
With `cost`, it compares the CPU time and the round trips of one fenced write with the last release.
It builds both releases' writers first. `cost check` only shows that this works, on debug builds.
"""

import asyncio
import contextlib
import math
import os
import shutil
import statistics
import subprocess
import sys
import time
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path += [str(ROOT / "tests/fence/cases"), str(ROOT / "clients/python/src")]

from database import PROXIED, Database, Proxy, start_database
from langgraph.checkpoint.postgres.aio import AsyncPostgresSaver
from langgraph.graph import MessagesState, StateGraph
from psycopg_pool import AsyncConnectionPool
from writer import DRIVERS, RELEASE, Writer, build_released_node_package

from hustings import Leadership
from hustings._lease import Lease
from hustings.langgraph import AsyncFencedPostgresSaver

CONVERSATIONS = 40
CONNECTIONS = 20
MODEL_SECONDS = 0.3
DELAY_SECONDS = 0.002
ROUNDS = 7
IS_CHECK = sys.argv[2:] == ["check"]
COST_ROUNDS = 2 if IS_CHECK else 21
WRITES = 5 if IS_CHECK else 200
RUST_SERVICE = "tests/support/rust_service"


async def call_model(state: MessagesState) -> dict[str, list[str]]:
    await asyncio.sleep(MODEL_SECONDS)
    return {"messages": ["answer"]}


async def converse(new_saver: Callable[[], AsyncPostgresSaver]) -> float:
    """Returns the seconds that all conversations take, each with a saver of its own."""
    builder: Any = StateGraph(MessagesState)
    builder.add_sequence([(name, call_model) for name in "xyz"]).set_entry_point("x")
    graphs = [builder.compile(checkpointer=new_saver()) for _ in range(CONVERSATIONS)]

    began = time.monotonic()
    async with asyncio.TaskGroup() as tasks:
        for graph in graphs:
            config = {"configurable": {"thread_id": str(uuid.uuid4())}}
            tasks.create_task(graph.ainvoke({"messages": ["question"]}, config, durability="sync"))
    return time.monotonic() - began


async def measure_round(pool: Any, token: int) -> tuple[float, float]:
    grant = {"fence": token, "cluster": "bench", "group": "main", "bootstrap": "0123456789abcdef"}
    lease = Lease(grant)
    lease.extend(math.inf)
    lead = Leadership(lease)
    plain = await converse(lambda: AsyncPostgresSaver(pool))
    return plain, await converse(lambda: AsyncFencedPostgresSaver(pool, "chat", lead))


async def compare(url: str) -> None:
    pool: Any = AsyncConnectionPool(
        url, min_size=CONNECTIONS, kwargs={"autocommit": True}, open=False
    )
    async with pool:
        await pool.wait()
        await AsyncPostgresSaver(pool).setup()
        rounds = [await measure_round(pool, token) for token in range(1, ROUNDS + 1)]

    plain, fenced = map(statistics.median, zip(*rounds, strict=True))
    print(f"{plain:.2f} s without the fence, {fenced:.2f} s with it, ratio {fenced / plain:.2f}")


def cpu_per_write(writer: Writer, options: dict[str, Any]) -> float:
    """Returns the microseconds of the writer's process. The server runs the same statements."""
    before = writer.cpu_seconds()
    assert writer.write(times=WRITES, **options).result() == "done"
    seconds: float = writer.cpu_seconds() - before
    return seconds / WRITES * 1e6


def round_trips_per_write(database: Database, writer: Writer, options: dict[str, Any]) -> int:
    """The difference of two requests leaves out the round trips of connecting."""
    counts: list[int] = []
    with contextlib.closing(Proxy(database, delay=0.02)) as proxy:
        for times in (1, 2):
            before = proxy.round_trips
            call = writer.write(times=times, url=database.url(PROXIED), **options)
            assert call.result() == "done"
            counts.append(proxy.round_trips - before)
    return counts[1] - counts[0]


def compare_cost(database: Database, driver: str, options: dict[str, Any]) -> str:
    """Each round runs both releases, in alternating order. Each has its own resource."""
    with contextlib.ExitStack() as stack:
        sides = []
        for is_released in (True, False):
            writer = Writer(driver, database.url(), 1, is_volatile=False, is_released=is_released)
            stack.callback(writer.close, prints_log=False)
            own = {**options, "resource": f"{uuid.uuid4()}"}
            assert writer.enter(resource=own["resource"]).result() == "done"
            sides.append((writer, own))

        rounds = []
        for number in range(2 * COST_ROUNDS):
            step = 1 if number % 2 else -1
            rounds.append([cpu_per_write(*side) for side in sides[::step]][::step])
        trips = [round_trips_per_write(database, *side) for side in sides]

    # The first half has warmed up Node's compiler.
    rounds = rounds[COST_ROUNDS:]
    old, new = map(statistics.median, zip(*rounds, strict=True))
    low, ratio, high = statistics.quantiles([new / old for old, new in rounds])
    return f"{old:.0f} | {new:.0f} | {ratio:.3f} ({low:.2f} to {high:.2f}) | {trips[0]}, {trips[1]}"


def build_writers() -> None:
    """Builds both Node packages, and this checkout's Rust writer with each release's crate."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
    folder = target / "fence-cost"
    released = folder / RELEASE
    if not released.exists():
        archive = subprocess.check_output(["git", "archive", RELEASE], cwd=ROOT)
        released.mkdir(parents=True)
        subprocess.run(["tar", "-x"], input=archive, cwd=released, check=True)
    source = f"{RUST_SERVICE}/src/bin/fence_writer.rs"
    shutil.copy2(ROOT / source, released / source)

    os.environ["RELEASED_CHECKOUTS"] = str(folder)
    subprocess.run([ROOT / ".ci/scripts/clients", "build"], stdout=sys.stderr, check=True)
    build_released_node_package()

    # One target directory shares the dependencies, so each build replaces the other's program.
    build = ["cargo", "build", "--locked", "--bin=fence_writer", f"--target-dir={target}"]
    flags, profile = ([], "debug") if IS_CHECK else (["--release"], "release")
    for variable, root in [("RELEASED_RUST_WRITER", released), ("RUST_WRITER", ROOT)]:
        manifest = f"--manifest-path={root / RUST_SERVICE}/Cargo.toml"
        subprocess.run([*build, *flags, manifest], cwd=ROOT, check=True)
        program = shutil.copy(target / profile / "fence_writer", folder / variable.lower())
        os.environ[variable] = str(program)


def print_costs() -> None:
    build_writers()
    print("| driver | mode | µs, released | µs, now | ratio (quartiles) | round trips |")
    print("|---|---|---|---|---|---|")

    with start_database() as database:
        database.query("CREATE TABLE writes (token int, attempt int)")
        for driver, is_pooled in [*((driver, False) for driver in DRIVERS), ("pg", True)]:
            for mode in ("exclusive", "shared"):
                options = {"shared": mode == "shared", "is_pooled": is_pooled}
                name = f"{driver}'s pool" if is_pooled else driver
                print(
                    f"| {name} | {mode} | {compare_cost(database, driver, options)} |", flush=True
                )


def main() -> None:
    if sys.argv[1:] in (["cost"], ["cost", "check"]):
        return print_costs()
    if sys.argv[1:]:
        return asyncio.run(compare(sys.argv[1]))

    # The proxy's threads must not compete with the conversations for the interpreter.
    with start_database() as database:
        Proxy(database, DELAY_SECONDS)
        sys.exit(subprocess.call([sys.executable, "-B", __file__, database.url(PROXIED)]))


if __name__ == "__main__":
    main()
