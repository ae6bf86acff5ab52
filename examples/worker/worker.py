r"""A continuous worker that runs on the leader only, and writes to SQLite under its fence.

    pip install ./clients/python -r examples/worker/requirements.txt
    export OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf
    export OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4318
    hustings run --id a --listen 127.0.0.1:7001 --data data/a \
        --peer b=127.0.0.1:7002 --peer c=127.0.0.1:7003 \
        -- python3 examples/worker/worker.py reports.db

Start b and c likewise. Each report is a trace that links to the election. Without a collector, set
OTEL_SDK_DISABLED=true.

The pause between reports stands for the wait on a queue. For work that is due at set times, write
no loop: use `hustings run --schedule`, whose due times survive a handover.
"""

import os
import signal
import sqlite3
import sys
from contextlib import closing, suppress
from itertools import count
from queue import Empty, SimpleQueue

from opentelemetry import propagate, trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

import hustings

PAUSE_SECONDS = 0.5
TABLE = """
CREATE TABLE IF NOT EXISTS reports (id INTEGER PRIMARY KEY, node TEXT, fence BIGINT, trace TEXT)
"""


def write_report(database: sqlite3.Connection, number: int, node: str, fence: int) -> None:
    trace_id = trace.format_trace_id(trace.get_current_span().get_span_context().trace_id)
    # The token comes from HUSTINGS_FENCE.
    with hustings.fence.transaction(database, "reports"):
        database.execute("INSERT INTO reports VALUES (?, ?, ?, ?)", (number, node, fence, trace_id))


def election_links() -> list[trace.Link]:
    """The election is a link, not a parent: months of work would otherwise be one trace."""
    context = propagate.extract({"traceparent": os.environ.get("TRACEPARENT", "")})
    election = trace.get_current_span(context).get_span_context()
    return [trace.Link(election, {"raft.link.type": "authorized_by"})] if election.is_valid else []


def work(database: sqlite3.Connection, tracer: trace.Tracer, node: str, fence: int) -> None:
    links, attributes = election_links(), {"raft.fence": fence}
    # Unlike an Event, a SimpleQueue is safe to use in a signal handler.
    signals: SimpleQueue[int] = SimpleQueue()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda received, _: signals.put(received))
    # Enter the fence before the first read, or the former leader could still write the next report.
    hustings.fence.enter(database, "reports")
    (last,) = database.execute("SELECT coalesce(max(id), 0) FROM reports").fetchone()
    for report in count(last + 1):
        # The link is on the step, because Jaeger calls a trace incomplete if its root has one.
        with (
            tracer.start_as_current_span("report"),
            tracer.start_as_current_span("report.write", links=links, attributes=attributes),
        ):
            write_report(database, report, node, fence)
        with suppress(Empty):
            signals.get(timeout=PAUSE_SECONDS)
            return


def main() -> None:
    if len(sys.argv) != 2 or "HUSTINGS_FENCE" not in os.environ:
        sys.exit("usage: hustings run [settings] -- python3 worker.py DATABASE")
    node, fence = os.environ["HUSTINGS_NODE"], int(os.environ["HUSTINGS_FENCE"])

    provider = TracerProvider(resource=Resource.create({"service.name": f"worker/{node}"}))
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    try:
        with closing(sqlite3.connect(sys.argv[1], isolation_level=None)) as database:
            database.execute(TABLE)
            work(database, provider.get_tracer("worker"), node, fence)
    except hustings.fence.FenceRefused as error:
        sys.exit(str(error))
    finally:
        provider.shutdown()


if __name__ == "__main__":
    main()
