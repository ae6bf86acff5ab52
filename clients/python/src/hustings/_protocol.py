"""The request lines of the lease protocol, as docs/internals/lease-protocol.md specifies."""

import json
from collections import deque
from typing import NamedTuple

from ._job import Job

REQUEST_BYTES_MAX = 4096
# The member keeps 256 bytes of an error.
ERROR_CHARS_MAX = 256
# A name or a schedule that is cut to this length fits a line, and is still refused as too long.
TEXT_CHARS_MAX = 300

LEAD = b'{"v":1,"op":"lead"}\n'
LEADER = b'{"v":1,"op":"leader"}\n'
RENEW = b'{"v":1,"op":"renew"}\n'
RENEW_BLOCKED = b'{"v":1,"op":"renew","blocked":true}\n'


class Ending(NamedTuple):
    """The outcome of an attempt. With neither an error nor an interruption, it has returned."""

    id: int
    error: str | None = None
    is_interrupted: bool = False
    # It was interrupted, and returned without an error after its cancellation.
    is_late: bool = False


def job_line(job: Job) -> bytes:
    fields = {
        "name": job.name[:TEXT_CHARS_MAX],
        "schedule": job._schedule and job._schedule[:TEXT_CHARS_MAX],
        "timeout_ms": job._timeout_ms,
        "attempts": job._attempts,
        "retry_for_ms": job._retry_for_ms,
    }
    return _line("job", {name: value for name, value in fields.items() if value is not None})


def renew_line(endings: deque[Ending], **news: object) -> bytes:
    """Has the fields of `news` that are set, and takes as many of `endings` as fit the line."""
    fields = {name: value for name, value in news.items() if value}
    line = _line("renew", fields) if fields else RENEW

    ended = []
    while endings:
        ended.append(_ending_fields(endings[0]))
        longer = _line("renew", {**fields, "ended": ended})
        if len(longer) >= REQUEST_BYTES_MAX:
            break
        line = longer
        endings.popleft()
    return line


def release_line(error: str | None, finished: bool) -> bytes:
    if error is not None:
        return _line("release", {"error": error[:ERROR_CHARS_MAX]})
    return _line("release", {"finished": True} if finished else {})


def _ending_fields(ending: Ending) -> dict[str, object]:
    if ending.error is not None:
        return {"id": ending.id, "error": ending.error[:ERROR_CHARS_MAX]}
    if ending.is_late:
        return {"id": ending.id, "interrupted": True, "late": True}
    if ending.is_interrupted:
        return {"id": ending.id, "interrupted": True}
    return {"id": ending.id}


def _line(op: str, fields: dict[str, object]) -> bytes:
    text = json.dumps({"v": 1, "op": op, **fields}, ensure_ascii=False, separators=(",", ":"))
    # The member would refuse a line with a lone surrogate.
    return text.encode(errors="replace") + b"\n"
