"""The entry points of tracing. They do nothing without the package `opentelemetry-api`."""

import contextlib
import importlib

from .._lease import Lease


def link_spans(provider: object = None) -> None:
    """Adds the election to the spans that an OpenTelemetry tracer provider starts in the work.

    The client does this for the global provider by itself. Call it for any other provider, and in
    the command of a plain `hustings run`, where the whole process is the work. A second call has
    no effect. If the provider cannot be linked, a warning is logged.

    The link needs a member that exports elections, and the command of `hustings run --schedule`
    gets only the attributes. A scheduled run is one trace, under `raft.job`. In other work, each
    outermost span starts a trace. A shared task belongs to the work that happens to start it.

    A span that is open when the work is cancelled gets the `error.type` `work_dropped`. Its status
    names the cause: `lease_lost`, `drain_limit`, or `cancelled` for a timeout or an operator.

    A span with token usage is exported after 0.1 s. The others are exported with the SDK's batch,
    or when the work ends. Spans outside the work still need `provider.shutdown()`.

    Logfire scrubs the attribute `raft.link.authorized_by`, but keeps the link.

    Args:
        provider: A `TracerProvider` of the SDK. The default is the global provider.
    """
    try:
        from .otel import link_provider
    except ImportError:
        return
    link_provider(provider)


def preload() -> None:
    """Imports OpenTelemetry, which is too slow to come between a confirmed lease and its work."""
    with contextlib.suppress(ImportError):
        importlib.import_module(".otel", __package__)


def traced(lease: Lease) -> contextlib.AbstractContextManager[object]:
    """Returns the scope in which to call the work, in the task or thread that runs it."""
    try:
        from .otel import work_scope
    except ImportError:
        return contextlib.nullcontext()
    return work_scope(lease)


async def flush_spans() -> None:
    """Exports the work's spans, within a bound. A server's worker exits without the SDK's hook."""
    try:
        from .otel import flush
    except ImportError:
        return
    await flush()
