"""FastAPI with SQLAlchemy and LangGraph, as in docs/python.md and docs/fences.md."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from urllib.request import urlopen

from fastapi import FastAPI
from langchain_core.messages import AIMessage, HumanMessage
from langgraph.graph import START, MessagesState, StateGraph
from sqlalchemy import BigInteger, select
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

import hustings
from hustings import Leadership, fence
from hustings.langgraph import FencedPostgresSaver

DATABASE_URL = os.environ["DATABASE_URL"]
engine = create_async_engine(DATABASE_URL.replace("://", "+psycopg://"), pool_pre_ping=True)
Session = async_sessionmaker(engine)


class Base(DeclarativeBase):
    pass


class Effect(Base):
    __tablename__ = "effects"

    id: Mapped[int] = mapped_column(primary_key=True)
    job: Mapped[str]
    due: Mapped[int] = mapped_column(BigInteger)
    fence: Mapped[int] = mapped_column(BigInteger)
    release: Mapped[str] = mapped_column(default=os.environ["RELEASE"])


def call_upstream(job: str, due: int, lead: Leadership) -> None:
    # Without a timeout, nothing can end this call.
    url = f"{os.environ['UPSTREAM_URL']}/{job}/{due}/{lead.node}/{os.getpid()}"
    urlopen(url).close()


def converse(job: str, due: int, lead: Leadership) -> None:
    # A repeated run has the same IDs, so it replaces its messages.
    def model(state: MessagesState) -> MessagesState:
        call_upstream(job, due, lead)
        return {"messages": [AIMessage("answer", id=f"answer-{due}")]}

    question: MessagesState = {"messages": [HumanMessage("question", id=f"question-{due}")]}
    builder = StateGraph(MessagesState).add_node(model).add_edge(START, "model")
    with FencedPostgresSaver.from_conn_string(DATABASE_URL, "graph", lead) as saver:
        saver.setup()
        graph = builder.compile(checkpointer=saver)
        graph.invoke(question, {"configurable": {"thread_id": "customer"}})


async def run_once(
    job: str, step: Callable[[str, int, Leadership], None], lead: Leadership
) -> None:
    assert lead.due is not None
    due = int(lead.due.timestamp())

    async with Session() as session:
        await fence.enter_async(session, job, lead)
        if await session.scalar(select(Effect).filter_by(job=job, due=due)):
            return

    # The read's session is closed, because LangGraph's first `setup` waits for open transactions.
    try:
        # Nothing cancels a thread, so only the fence stops a former leader's checkpoints.
        await asyncio.to_thread(step, job, due, lead)
        async with Session() as session, fence.transaction_async(session, job, lead):
            session.add(Effect(job=job, due=due, fence=lead.fence))
    finally:
        print(f"ended {job} {due} in {os.getpid()}", flush=True)


jobs = [
    hustings.Job("bill", partial(run_once, "bill", call_upstream), schedule="2s", timeout=4),
    hustings.Job("chat", partial(run_once, "chat", converse), schedule="2s", timeout=4),
]


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with hustings.leading(jobs):
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/")
async def index() -> dict[str, str]:
    return {"release": os.environ["RELEASE"]}
