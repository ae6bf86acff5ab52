"""Judges a fault run by what the work wrote: its unfenced log, and the rows of the fenced table."""

from collections import defaultdict
from itertools import pairwise
from typing import NamedTuple

# The work logs every 20 ms, so a longer silence than this shows that its process was stalled.
STALL = 0.1
# How long a stalled process may take to notice that it leads no more.
NOTICE = 1.0


class Line(NamedTuple):
    """A line of the log. A `write` is logged before it is sent, and its row has the same values."""

    time: float
    pid: int
    fence: int
    what: str

    @classmethod
    def parse(cls, text):
        nanoseconds, pid, fence, what = text.split()
        return cls(int(nanoseconds) / 1e9, int(pid), int(fence), what)


class Fault(NamedTuple):
    kind: str
    began: float
    ended: float
    # The holder's fence before the fault, and whether it must be "replaced", "kept" or "either".
    fence: int
    holder: str
    # The seconds within which the work must resume.
    limit: float


class Verdict(NamedTuple):
    violations: list[str]
    # For each fault, the seconds until the work resumed.
    resumed: list[float]
    fences: int
    overlaps: int
    refused: int


def judge(log, rows, faults, stalls=()):
    """`rows` are the writes that the fence accepted, in the order of their commits.

    `stalls` are those of the whole machine. They excuse a delay and a change of leader.
    """
    by_fence = defaultdict(list)
    for line in sorted(log):
        by_fence[line.fence].append(line)
    accepted, violations, overlaps = set(rows), [], 0
    if any(later.fence < earlier.fence for earlier, later in pairwise(rows)):
        violations.append("fence: the table has a lower fence after a higher one")
    for fence, lines in by_fence.items():
        if len(pids := {line.pid for line in lines}) > 1:
            violations.append(f"two holders: the processes {sorted(pids)} had fence {fence}")
        starts = [newer[0].time for other, newer in by_fence.items() if other > fence]
        if starts and lines[-1].time > min(starts):
            overlaps += 1
            violations += check_overlap(lines, min(starts))
    resumed = [time_to_resume(fault, log, rows) for fault in faults]
    for fault, seconds in zip(faults, resumed, strict=True):
        during = [it for it in stalls if it.began < fault.ended and fault.began < it.recovered()]
        if seconds > fault.limit + sum(it.recovered() - it.began for it in during):
            violations.append(f"slow: {fault.kind} took {seconds:.2f} s of {fault.limit:.2f} s")
        newer = (it for it in rows if it.fence > fault.fence and it.time < fault.ended)
        if fault.holder == "kept" and any(newer) and not during:
            violations.append(f"needless: {fault.kind} cost the holder its leadership")
    refused = sum(line.what == "write" and line not in accepted for line in log)
    return Verdict(violations, resumed, len(by_fence), overlaps, refused)


def check_overlap(lines, successor_began):
    """Only a process that was stalled when its successor began may write after that, and briefly."""
    before = [line.time for line in lines if line.time <= successor_began]
    late = [line.time for line in lines if line.time > successor_began]
    subject = f"overlap: fence {lines[0].fence} (process {lines[0].pid})"
    if before and late[0] - before[-1] < STALL:
        return [f"{subject} worked {late[-1] - successor_began:.3f} s beside its successor"]
    if late[-1] - late[0] > NOTICE:
        return [f"{subject} worked on for {late[-1] - late[0]:.3f} s after a stall"]
    return []


def time_to_resume(fault, log, rows):
    """The longest time without work, or if longer, the time until a successor's first row."""
    times = sorted(line.time for line in log if fault.began < line.time < fault.ended)
    longest = max(end - start for start, end in pairwise([fault.began, *times, fault.ended]))
    if fault.holder != "replaced":
        return longest
    first = min((row.time for row in rows if row.fence > fault.fence), default=float("inf"))
    return max(longest, first - fault.began)
