"""Finds where a program fared worse on the candidate than on its own release."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

# The harness's own programs print this to show that they work.
TICK = "tick"
# The manuals' programs print these for as long as they run, with the token and the time.
PERIODIC = re.compile(r"work(s|ing) with fenc|relaying the waiting messages|of the run due at")

LOST_WRITE = "lost write"
EXTRA_WRITE = "extra write"
EXIT_CODE = "exit code"
PAGES = "pages"
STOPPED_SHORT = "stopped short"
STATUS = "hustings status"
RELEASED_STATUS = "hustings status of the release"


@dataclass(frozen=True)
class Health:
    """A member at one moment of a run."""

    # The probes that answer 200, and the `status` commands that exit with 0.
    passing: frozenset[str]
    # The kinds of its conditions, and those of them that page.
    conditions: frozenset[str] = frozenset()
    pages: frozenset[str] = frozenset()

    def best_with(self, other: Health) -> Health:
        """Keeps only the faults that both samples have."""
        return Health(
            self.passing | other.passing,
            self.conditions & other.conditions,
            self.pages & other.pages,
        )


@dataclass
class Outcome:
    writes: Counter[str] = field(default_factory=Counter)
    # For the member and for the program. A program that is killed leaves none.
    exit_codes: dict[str, set[int]] = field(default_factory=dict)
    moments: dict[str, Health] = field(default_factory=dict)
    # The wait that timed out, if the run did not reach its end.
    stopped_short: str | None = None


@dataclass(frozen=True)
class Difference:
    # One of the constants above, or the path of a probe.
    aspect: str
    detail: str
    # The candidate at that moment, if a probe or `status` failed.
    health: Health = Health(frozenset())

    def __str__(self) -> str:
        conditions = "".join(f" [{kind}]" for kind in sorted(self.health.conditions))
        return f"{self.aspect}: {self.detail}{conditions}"


def count_writes(lines: Iterable[str], rows: Iterable[str]) -> Counter[str]:
    """Counts lines of output and rows. A periodic line counts once, without its numbers."""
    writes = Counter(f"row {row}" for row in rows)
    for line in lines:
        if PERIODIC.search(line):
            writes[re.sub(r"\d+", "N", line)] = 1
        elif line != TICK:
            writes[line] += 1
    return writes


def baseline_faults(baseline: Outcome, expected: Iterable[str]) -> Iterator[str]:
    """Says why a baseline is unfit for a comparison: nothing is worse than a broken program."""
    if baseline.stopped_short:
        yield baseline.stopped_short

    for text in expected:
        if not any(text in write for write in baseline.writes):
            yield f"it did not write {text!r}"


def differences(baseline: Outcome, candidate: Outcome) -> Iterator[Difference]:
    if candidate.stopped_short:
        yield Difference(STOPPED_SHORT, candidate.stopped_short)

    for write in sorted(baseline.writes | candidate.writes):
        before, now = baseline.writes[write], candidate.writes[write]
        if now != before:
            aspect = LOST_WRITE if now < before else EXTRA_WRITE
            yield Difference(aspect, f"{write!r} {now} times instead of {before}")

    for process, codes in baseline.exit_codes.items():
        new_codes = candidate.exit_codes.get(process, set())
        if new_codes not in (codes, {0}):
            detail = f"{sorted(new_codes) or 'none'} of the {process} instead of {sorted(codes)}"
            yield Difference(EXIT_CODE, detail)

    for moment, health in candidate.moments.items():
        yield from health_differences(moment, baseline.moments[moment], health)


def health_differences(moment: str, baseline: Health, candidate: Health) -> Iterator[Difference]:
    for check in sorted(baseline.passing - candidate.passing):
        yield Difference(check, f"fails when {moment}", candidate)

    for kind in sorted(candidate.pages - baseline.pages):
        yield Difference(PAGES, f"{kind} when {moment}")
