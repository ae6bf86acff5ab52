"""The fenced checkpointers, under real graphs."""

import asyncio
import contextlib
import contextvars
import operator
import runpy
import sys
from types import SimpleNamespace
from typing import Annotated, TypedDict

import pytest
from databases import Store, entered, in_loop, leader, result
from support import PATIENCE, copy_blocks

from hustings import Leadership
from hustings._lease import Attempt
from hustings.fence import FenceRefused, transaction

pytestmark = pytest.mark.xdist_group("postgres")
CONFIG = {"configurable": {"thread_id": "customer"}}
QUESTION = {"messages": ["question"]}


class State(TypedDict):
    messages: Annotated[list, operator.add]


def answer(state):
    return {"messages": ["answer"]}


def parallel(*nodes):
    from langgraph.graph import START, StateGraph

    builder = StateGraph(State)
    for number, node in enumerate(nodes):
        builder.add_node(f"node{number}", node).add_edge(START, f"node{number}")
    return builder


@pytest.fixture(params=["psycopg", "psycopg_async"])
def store(request):
    return Store(request.param, request)


@pytest.fixture(params=["connection", "pipeline", "pool"])
def open_saver(request, store):
    from psycopg_pool import AsyncConnectionPool, ConnectionPool

    from hustings.langgraph import AsyncFencedPostgresSaver, FencedPostgresSaver

    saver_class = AsyncFencedPostgresSaver if store.is_async else FencedPostgresSaver
    pool_class = AsyncConnectionPool if store.is_async else ConnectionPool

    @contextlib.asynccontextmanager
    async def connect(lead):
        if request.param == "pool":
            async with entered(pool_class(store.place, kwargs={"autocommit": True})) as pool:
                yield saver_class(pool, "chat", lead, wait_max=PATIENCE)
        else:
            options = {"pipeline": request.param == "pipeline", "wait_max": PATIENCE}
            scope = saver_class.from_conn_string(store.place, "chat", lead, **options)
            async with entered(scope) as saver:
                yield saver

    return connect


async def call(store, target, method, *arguments, **options):
    name = f"a{method}" if store.is_async else method
    return await result(getattr(target, name)(*arguments, **options))


@in_loop
async def test_a_late_answer_does_not_rewind_the_conversation(store, open_saver):
    from hustings.langgraph import FencedPostgresSaver

    def slow_model(state):
        with FencedPostgresSaver.from_conn_string(
            store.place, "chat", leader(2), wait_max=PATIENCE
        ) as saver:
            successor = parallel(answer).compile(checkpointer=saver)
            for question in [None, *[QUESTION] * 4]:
                # An empty context keeps it from counting as a subgraph.
                contextvars.Context().run(successor.invoke, question, CONFIG)
        return answer(state)

    async with open_saver(leader(1)) as saver:
        await result(saver.setup())
        graph = parallel(slow_model).compile(checkpointer=saver)
        with pytest.raises(FenceRefused):
            await call(store, graph, "invoke", QUESTION, CONFIG, durability="sync")

        state = await call(store, graph, "get_state", CONFIG)
        # The successor's five questions and answers remain, without the former leader's answer.
        assert len(state.values["messages"]) == 10


@in_loop
async def test_the_successors_first_read_fences_every_write(store, open_saver):
    store.set_isolation("serializable")
    async with open_saver(leader(1)) as old, open_saver(leader(2)) as new:
        await result(old.setup())
        graph = parallel(*[answer] * 6).compile(checkpointer=old)
        await call(store, graph, "invoke", QUESTION, CONFIG)

        latest = await call(store, new, "get_tuple", CONFIG)
        assert len(latest.checkpoint["channel_values"]["messages"]) == 7
        for method, arguments, options in [
            ("put", (latest.config, latest.checkpoint, {}, {}), {}),
            ("put_writes", (latest.config, [("messages", ["late"])], "task"), {}),
            ("prune", (["customer"],), {}),
            ("prune", (["customer"],), {"strategy": "delete"}),
            ("delete_thread", ("customer",), {}),
        ]:
            with pytest.raises(FenceRefused):
                await call(store, old, method, *arguments, **options)
            await call(store, new, method, *arguments, **options)

        assert store.committed("SELECT count(*) FROM checkpoints") == [0]


@in_loop
async def test_a_further_saver_does_not_wait_for_a_shared_writer(store, open_saver):
    async with open_saver(leader(1)) as first, open_saver(leader(1)) as second:
        await result(first.setup())
        with store.plain() as db, transaction(db, "chat", leader(1), shared=True, wait_max=20):
            graph = parallel(answer).compile(checkpointer=second)
            await call(store, graph, "invoke", QUESTION, CONFIG)

    assert "" not in store.committed("SELECT task_path FROM checkpoint_writes")


@in_loop
async def test_the_first_setup_does_not_wait_for_an_open_read(store, open_saver, monkeypatch):
    monkeypatch.setenv("PGOPTIONS", "-c lock_timeout=5s")
    with store.plain() as reader:
        reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM orders")
        async with open_saver(leader(1)) as saver:
            await result(saver.setup())

    assert "checkpoints_thread_id_idx" in store.committed("SELECT indexname FROM pg_indexes")


def test_the_documented_job_resumes_and_never_repeats_its_input(request, folder, monkeypatch):
    from langgraph.checkpoint.postgres import PostgresSaver

    calls = []

    def review(state):
        calls.append(state["messages"])
        if len(calls) == 1:
            raise TimeoutError
        return {"messages": ["review"]}

    store = Store("psycopg", request)
    builder = parallel(answer).add_node(review).add_edge("node0", "review")
    copy_blocks("docs/fences.md", folder)
    monkeypatch.setenv("DATABASE_URL", store.place)
    monkeypatch.setitem(sys.modules, "chat", SimpleNamespace(builder=builder))
    work = runpy.run_path(str(folder / "with_langgraph.py"))["answer"]

    def run(hour, attempt):
        order = {"id": 1, "job": "answer", "attempt": attempt, "due_ms": hour * 3_600_000}
        asyncio.run(work(Leadership(Attempt(leader(1)._lease, order))))

    with pytest.raises(TimeoutError):
        run(hour=1, attempt=1)
    run(hour=1, attempt=2)
    # A crash can repeat a run whose graph has finished.
    run(hour=1, attempt=3)
    run(hour=2, attempt=1)

    assert calls == [["question", "answer"]] * 3
    threads = store.committed("SELECT DISTINCT thread_id FROM checkpoints")
    with PostgresSaver.from_conn_string(store.place) as saver:
        states = [saver.get({"configurable": {"thread_id": it}}) for it in threads]
    conversations = [state["channel_values"]["messages"] for state in states]
    assert conversations == [["question", "answer", "review"]] * 2
