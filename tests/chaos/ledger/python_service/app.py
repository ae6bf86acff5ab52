"""The Python service of the ledger test. ../deployment.py runs three replicas of it.

It calls an LLM agent both as the leader's work and for each HTTP request. Each prompt names its
caller, so the model's ledger of calls can be compared with what hustings reports from the spans.

`LIBRARY` selects the agent library. `WORK=loop` runs one loop as the leader's work, and any other
value runs a continuous and a scheduled job.
"""

import asyncio
import gc
import json
import os
import signal
import threading
import uuid
from collections.abc import Awaitable, Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

import hustings

from . import agents

tracer = trace.get_tracer("service")


def main(environment: dict[str, str], log: Path) -> None:
    # A collection would copy all the memory that this fork shares with its parent.
    gc.freeze()

    os.environ.clear()
    os.environ.update(environment)
    with log.open("a") as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)

    provider = TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    trace.set_tracer_provider(provider)

    if os.environ["LIBRARY"] == "openai":
        serve_blocking(agents.openai())
    elif os.environ["LIBRARY"] == "langgraph":
        asyncio.run(serve(agents.langgraph()))
    else:
        asyncio.run(serve(agents.pydantic_ai()))
    provider.shutdown()


async def serve(ask: Callable[[str], Awaitable[object]]) -> None:
    async def repeat(lead: hustings.Leadership, job: str | None = None) -> None:
        while await lead.sleep(0.5):
            await ask(prompt(lead.fence, job))

    async def report(lead: hustings.Leadership) -> None:
        await ask(prompt(lead.fence, "report"))

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        with tracer.start_as_current_span("GET /"):
            await ask(prompt())
        writer.write(b"HTTP/1.0 204 No Content\r\n\r\n")
        writer.close()

    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with hustings.leading(work(repeat, report)):
        await asyncio.start_server(answer, "127.0.0.1", int(os.environ["PORT"]))
        await stop.wait()


def serve_blocking(ask: Callable[[str], None]) -> None:
    def repeat(lead: hustings.blocking.Leadership, job: str | None = None) -> None:
        while lead.sleep(0.5):
            ask(prompt(lead.fence, job))

    def report(lead: hustings.blocking.Leadership) -> None:
        ask(prompt(lead.fence, "report"))

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            with tracer.start_as_current_span("GET /"):
                ask(prompt())
            self.send_response_only(204)
            self.end_headers()

    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    with hustings.blocking.start(work(repeat, report)):
        server = ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler)
        server.timeout = 0.1
        while not stop.is_set():
            server.handle_request()


def work(repeat: Callable[..., Any], report: Callable[..., Any]) -> Any:
    if os.environ["WORK"] == "loop":
        return repeat
    return [
        hustings.Job("consume", lambda lead: repeat(lead, "consume")),
        hustings.Job("report", report, schedule="1s"),
    ]


def prompt(term: int | None = None, job: str | None = None) -> str:
    """Names the caller for the model's ledger."""
    return json.dumps({"run": uuid.uuid4().hex, "pid": os.getpid(), "term": term, "job": job})
