"""Times 40 concurrent LangGraph conversations with and without the fence."""

import asyncio
import math
import statistics
import time
import uuid
from collections.abc import Callable
from typing import Any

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
