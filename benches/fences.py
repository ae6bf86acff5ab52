"""Times 40 concurrent LangGraph conversations with and without the fence: see benches/README.md."""

from __future__ import annotations

import asyncio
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

from database import PROXIED, Proxy, start_database
from langgraph.checkpoint.postgres.aio import AsyncPostgresSaver
from langgraph.graph import MessagesState, StateGraph
from psycopg_pool import AsyncConnectionPool

from hustings import Leadership
from hustings._lease import Lease
from hustings.langgraph import AsyncFencedPostgresSaver

CONVERSATIONS = 40
CONNECTIONS = 20
MODEL_SECONDS = 0.3
DELAY_SECONDS = 0.002
ROUNDS = 7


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
    lead = Leadership(Lease(grant))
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

    plain, fenced = map(statistics.median, zip(*rounds))
    print(f"{plain:.2f} s without the fence, {fenced:.2f} s with it, ratio {fenced / plain:.2f}")


def main() -> None:
    if sys.argv[1:]:
        return asyncio.run(compare(sys.argv[1]))

    # The proxy's threads must not compete with the conversations for the interpreter.
    with start_database() as database:
        Proxy(database, DELAY_SECONDS)
        sys.exit(subprocess.call([sys.executable, "-B", __file__, database.url(PROXIED)]))


if __name__ == "__main__":
    main()
