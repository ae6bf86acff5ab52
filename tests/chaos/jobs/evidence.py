"""Reads the jobs' log and the job tables in state files. Times are seconds since 1970."""

import json
import struct
import zlib
from datetime import datetime
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

SLOT_BYTES = 128 * 1024
# A slot's checksum, the length of its body, and its sequence number.
HEADER = struct.Struct("<8xII4xQ")


class Job(NamedTuple):
    """A continuous job has the period 0. An option that is 0 is not set."""

    name: str
    period: float
    attempts: int
    length_ms: int
    retry_for: int = 0

    def spec(self) -> str:
        # The benchmark also runs workers of a release without `retry_for`.
        return ",".join(map(str, self if self.retry_for else self[:-1]))


class Line(NamedTuple):
    """A line of runs.txt. `time` is the true time, and the host's clock was `ahead` of it."""

    time: float
    node: str
    ahead: int
    pid: int
    job: str
    due: float
    attempt: int
    event: str


class Loss(NamedTuple):
    """Consecutive due times that did not succeed."""

    first: float
    last: float
    reason: str
    uncertain: bool = False


class Record(NamedTuple):
    """An operator's order. A pause and a resume have the due time 0."""

    id: str
    action: str
    at: float
    due: float = 0
    result: str | None = None


class Entry(NamedTuple):
    """A job's entry in the table. A missing time is 0. `attempt` counts every start.

    `due` is that of the last run, `at` is when its `outcome` was set, and `next` is the earliest
    due time that has not started. `gave_up` is the due time of the last run that ended without
    success, and `missed` counts the due times that never started. `charged` is the number of starts
    that count against the limit of attempts. `ordered` is the run that an operator has ordered.
    """

    due: float
    attempt: int
    outcome: str
    at: float = 0
    next: int = 0
    gave_up: int = 0
    missed: int = 0
    charged: int = 0
    reason: str | None = None
    lost: tuple[Loss, ...] = ()
    orders: tuple[Record, ...] = ()
    ordered: Entry | None = None


class Disk(NamedTuple):
    """A member's current term, and the term, index and table of its record."""

    term: int
    record: tuple[int, int]
    table: dict[str, Entry]
    table_bytes: bytes = b""


def parse_line(text: str) -> Line:
    clock, node, ahead, pid, job, due, attempt, event = text.split()
    time = float(clock) - int(ahead)
    return Line(time, node, int(ahead), int(pid), job, parse_time(due), int(attempt), event)


def parse_time(text: str) -> float:
    return round(datetime.fromisoformat(text).timestamp() if "T" in text else float(text), 3)


def read_disk(path: Path) -> Disk:
    """Returns the newest intact slot of a state file (docs/internals/formats.md)."""
    frames = []
    with path.open("rb") as file:
        for offset in (0, SLOT_BYTES):
            file.seek(offset)
            header = file.read(HEADER.size)
            checksum, length, sequence = HEADER.unpack(header)
            body = file.read(length)
            if zlib.crc32(header[12:] + body) == checksum:
                frames.append((sequence, body))

    # A running member can be in the middle of each slot just when it is read.
    return parse_body(max(frames)[1]) if frames else read_disk(path)


@lru_cache(maxsize=8)
def parse_body(body: bytes) -> Disk:
    offset = 0
    for _ in ("cluster", "group", "node"):
        offset += 1 + body[offset]
    term, vote_length = struct.unpack_from("<41xQB", body, offset)

    table_offset = body.find(b'{"hustings_jobs":')
    if table_offset < 0:
        return Disk(term, (0, 0), {})

    record = struct.unpack_from(f"<50x{vote_length}x16xQQ", body, offset)
    text = body[table_offset:].decode(errors="replace")
    value, length = json.JSONDecoder().raw_decode(text)
    table = {
        name: parse_entry(entry, [it for it in value.get("orders", []) if it["job"] == name])
        for name, entry in value["jobs"].items()
    }
    return Disk(term, record, table, text[:length].encode())


def parse_entry(entry: dict[str, Any], orders: list[dict[str, Any]]) -> Entry:
    # An older leader leaves the details of an earlier run or attempt behind.
    run = entry.get("run", {})
    if run.get("due") != entry.get("due"):
        run = {}
    last = run.get("last", {})
    if last.get("term") != entry.get("term"):
        last = {}

    starts = entry.get("attempt", 0) + run.get("uncharged", 0)
    return Entry(
        due=entry.get("due", 0) / 1000,
        attempt=starts,
        outcome=entry.get("outcome", ""),
        at=entry.get("at", 0) / 1000,
        next=entry.get("next", 0) // 1000,
        gave_up=entry.get("gave_up", 0) // 1000,
        missed=entry.get("missed", 0),
        charged=starts - run.get("stops", 0),
        reason=last.get("reason"),
        lost=tuple(
            Loss(it["first"] / 1000, it["due"] / 1000, it["reason"], "uncertain" in it)
            for it in entry.get("lost", [])
        ),
        orders=tuple(
            Record(
                it["id"], it["action"], it["at"] / 1000, it.get("due", 0) / 1000, it.get("result")
            )
            for it in orders
        ),
        ordered=parse_entry(entry["ordered"], []) if "ordered" in entry else None,
    )


def committed(disks: list[Disk]) -> dict[str, Entry]:
    """Returns the table that two of three members stored in its own term, or an empty one."""
    current = [disk for disk in disks if disk.term == disk.record[0]]
    return next((disk.table for disk in current if current.count(disk) >= 2), {})
