r"""Every worker of every replica accepts questions. One worker at a time has an agent answer them.

    pip install ./clients/python -r examples/fastapi/requirements.txt
    examples/fastapi/start
    curl -X POST '127.0.0.1:8001/jobs?question=why'
    curl 127.0.0.1:8002/jobs
    curl 127.0.0.1:8003/reports  # a scheduled job counts the answers every five seconds

Kill the process that an answer names, and another one continues with a higher fence. For traces,
start Jaeger, and set these first:

    export OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf OTEL_METRICS_EXPORTER=none
    export OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4318

The agent uses pydantic-ai's test model, so it needs no API key. The replicas share an SQLite file.
On several hosts they would use PostgreSQL, with the same calls of `hustings.fence`.
"""

import asyncio
import os
import sqlite3
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from typing import Any

from fastapi import FastAPI
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from pydantic_ai import Agent
from pydantic_ai.models.test import TestModel

import hustings

# `answers.job` is not unique, so that a job that was done twice would show.
TABLES = """
CREATE TABLE IF NOT EXISTS jobs (id INTEGER PRIMARY KEY, question TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS answers (job INT, answer TEXT, node TEXT, pid INT, fence INT, trace TEXT);
CREATE TABLE IF NOT EXISTS reports (due TEXT PRIMARY KEY, answers INT);
"""
NEXT_JOB = "SELECT * FROM jobs WHERE id NOT IN (SELECT job FROM answers) ORDER BY id LIMIT 1"
REPORT = "INSERT OR IGNORE INTO reports SELECT ?, count(*) FROM answers"

tracer = trace.get_tracer("answers")
agent = Agent(TestModel(), name="answerer")


@agent.tool_plain
async def look_up(topic: str) -> str:
    """Looks a topic up. It takes a moment, as a real tool would."""
    await asyncio.sleep(0.2)
    return f"the facts about {topic}"


async def answer_questions(lead: hustings.Leadership) -> None:
    """A continuous job, which polls the queue. sqlite3 blocks, so it is called in threads."""
    await asyncio.to_thread(enter_fence, lead)
    while await lead.sleep(0.05):
        for job in await asyncio.to_thread(query, NEXT_JOB):
            with tracer.start_as_current_span("job"), lead.span("job.answer"):
                result = await agent.run(job["question"])
                await asyncio.to_thread(commit, lead, job["id"], result.output)
        lead.alive()


def report(lead: hustings.blocking.Leadership) -> None:
    """A scheduled job, in a thread. A crash can repeat a run, so the due time is its row's key."""
    with connect() as db:
        hustings.fence.enter(db, "answers", lead)
        with hustings.fence.transaction(db, "answers", lead):
            db.execute(REPORT, [str(lead.due)])


def enter_fence(lead: hustings.Leadership) -> None:
    """From here on no former leader can answer, so a job that is read as open stays open."""
    with connect() as db:
        hustings.fence.enter(db, "answers", lead)


def commit(lead: hustings.Leadership, job: int, answer: str) -> None:
    trace_id = trace.format_trace_id(trace.get_current_span().get_span_context().trace_id)
    row = (job, answer, lead.node, os.getpid(), lead.fence, trace_id)
    with connect() as db, hustings.fence.transaction(db, "answers", lead):
        db.execute("INSERT INTO answers VALUES (?, ?, ?, ?, ?, ?)", row)


def query(statement: str, *parameters: object) -> list[dict[str, Any]]:
    with connect() as db:
        db.row_factory = sqlite3.Row
        return [dict(row) for row in db.execute(statement, parameters)]


def connect() -> closing[sqlite3.Connection]:
    return closing(sqlite3.connect(os.environ["DATABASE"], isolation_level=None))


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    provider = TracerProvider(resource=Resource.create({"service.name": "answers"}))
    if os.environ.get("OTEL_EXPORTER_OTLP_ENDPOINT"):
        provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    trace.set_tracer_provider(provider)
    Agent.instrument_all()
    with connect() as db:
        db.executescript(TABLES)

    work = [
        hustings.Job("answer", answer_questions),
        hustings.Job("report", report, schedule="5s", timeout=30),
    ]
    async with hustings.leading(work):
        yield
    provider.shutdown()


app = FastAPI(lifespan=lifespan)


@app.post("/jobs")
def ask(question: str) -> dict[str, Any]:
    return query("INSERT INTO jobs (question) VALUES (?) RETURNING id", question)[0]


@app.get("/jobs")
def jobs() -> list[dict[str, Any]]:
    return query("SELECT * FROM jobs LEFT JOIN answers ON job = id ORDER BY id")


@app.get("/reports")
def reports() -> list[dict[str, Any]]:
    return query("SELECT * FROM reports ORDER BY due")
