import contextlib
import os
import sys
import tempfile
from pathlib import Path

import pytest
from processes import (
    POSTGRES_PORT,
    init_postgres,
    postgres_folder,
    postgres_programs,
    running_postgres,
)
from support import PATIENCE, Member


@pytest.fixture(autouse=True)
def _own_environment(monkeypatch):
    for name in list(os.environ):
        if name.startswith(("HUSTINGS_", "OTEL_")) or name in ("TZ", "CRON_TZ"):
            monkeypatch.delenv(name)


@pytest.fixture(autouse=True)
def _no_tracing(monkeypatch):
    """Another test may have loaded the SDK, and the client would then warn of a missing provider."""
    if trace := sys.modules.get("opentelemetry.trace"):
        monkeypatch.setattr(trace, "get_tracer_provider", trace.NoOpTracerProvider)


@pytest.fixture
def recorded(monkeypatch):
    from opentelemetry import trace
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    # The global provider can be set only once in a process.
    monkeypatch.setattr(trace, "get_tracer_provider", lambda: provider)
    return exporter.get_finished_spans


@pytest.fixture
def folder():
    """Unlike `tmp_path`, it is short enough for a socket's path."""
    with tempfile.TemporaryDirectory() as name:
        yield Path(name)


@pytest.fixture
def start_member(folder, monkeypatch):
    """Starts a member. Clients of this process find a sidecar's socket."""
    with contextlib.ExitStack() as members:

        def start(*arguments, env=None):
            member = members.enter_context(Member(folder, *arguments, env=env))
            if "--" not in arguments:
                monkeypatch.setenv("HUSTINGS_SOCKET", str(member.socket))
            return member

        yield start


@pytest.fixture
def member(start_member):
    return start_member()


@pytest.fixture(scope="session")
def postgres():
    """The URL of a server that listens only on a socket in its own folder."""
    if "initdb" in os.environ.get("RUN_WITHOUT", "").split():
        pytest.skip(".ci/run found no PostgreSQL")

    programs = postgres_programs()
    with postgres_folder() as folder:
        init_postgres(programs, folder, "test")
        try:
            with running_postgres(programs, folder, "test", PATIENCE):
                yield f"postgresql://test@/postgres?host={folder}&port={POSTGRES_PORT}"
        finally:
            print(f"--- postgres.log\n{(folder / 'postgres.log').read_text()}")
