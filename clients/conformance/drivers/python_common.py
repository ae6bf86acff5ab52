"""The part of the two Python drivers that never waits. ../README.md describes them."""

import contextlib
import ctypes
import json
import os
import socket
import stat
import subprocess
import time

import hustings

TICK = 0.02
control = socket.socket(socket.AF_UNIX)
control.connect(os.environ["DRIVER_CONTROL"])


def emit(event, **fields):
    control.sendall(json.dumps({"event": event, **fields}).encode() + b"\n")


def emit_started(lead):
    emit("started", fence=lead.fence, node=lead.node, traceparent=lead.traceparent)


def emit_write(lead):
    emit("write", fence=lead.fence, time=str(log(lead, "write")))


@contextlib.contextmanager
def reporting():
    emit("ready", pid=os.getpid())
    try:
        yield
    except hustings.NoSocketError as error:
        emit("raised", kind="NO_SOCKET", message=str(error))
    except hustings.RefusedError as error:
        emit("raised", kind="REFUSED", message=str(error))


def log(lead, what):
    now = time.monotonic_ns()
    with open(os.environ["DRIVER_LOG"], "a") as file:
        file.write(f"{now} {os.getpid()} {lead.fence} {what}\n")
    return now


def block(_, seconds):
    """Holds the GIL, which a function of a PyDLL does not release."""
    ctypes.PyDLL(None).usleep(int(seconds * 1e6))


def fail(_, text):
    raise RuntimeError(text)


def suspend(_, seconds):
    read = time.clock_gettime
    time.clock_gettime = lambda clock: read(clock) + seconds * (clock == time.CLOCK_BOOTTIME)


def child(*_):
    sockets = []
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):
            if stat.S_ISSOCK(os.fstat(descriptor).st_mode):
                sockets.append(descriptor)
    subprocess.Popen(["sleep", "60"], pass_fds=sockets)


def fork(lead, _):
    if (pid := os.fork()) == 0:
        os._exit(lead.stopping)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 1


def span(lead, name):
    from opentelemetry import trace
    from opentelemetry.sdk.trace import TracerProvider

    trace.set_tracer_provider(TracerProvider())
    with lead.span(name):
        made = trace.get_current_span()
    links = [
        [f"{link.context.trace_id:032x}", f"{link.context.span_id:016x}", dict(link.attributes)]
        for link in made.links
    ]
    return {"name": made.name, "attributes": dict(made.attributes), "links": links}


COMMANDS = {
    "stopping": lambda lead, _: lead.stopping,
    "alive": lambda lead, _: lead.alive(),
    "nothing": lambda *_: None,
    **{command.__name__: command for command in (block, fail, suspend, child, fork, span)},
}
