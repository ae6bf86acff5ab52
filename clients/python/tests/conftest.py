import contextlib
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from support import Member, Process, find, wait_for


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

    # Debian keeps the server's programs off PATH, and the server refuses to run as root.
    debian = Path("/usr/lib/postgresql").glob("*/bin/initdb")
    programs = Path(max(debian, default=None) or find("initdb")).parent
    user = {"user": 65534, "group": 65534} if os.geteuid() == 0 else {}
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        if user:
            os.chown(folder, 65534, 65534)
        initdb = [programs / "initdb", "--username=test", "--auth=trust", "--no-sync", "-D", "data"]
        subprocess.run(initdb, check=True, stdout=subprocess.DEVNULL, cwd=folder, **user)
        settings = ["-p", 5432, "-k", folder, "-c", "listen_addresses=", "-c", "fsync=off"]
        command = [programs / "postgres", "-D", "data", *settings]
        with Process(command, folder / "postgres.log", **user) as server:
            ready = [programs / "pg_isready", "--quiet", "-h", folder, "-p", "5432", "-U", "test"]
            wait_for("PostgreSQL", lambda: subprocess.run(ready, check=False).returncode == 0)
            yield f"postgresql://test@/postgres?host={folder}&port=5432"
            server.stop(signal.SIGQUIT)
