"""The table of results, in Markdown."""

import statistics

from batches import Trial
from faults import FAULTS
from groups import SYSTEMS
from load import Load
from outcomes import WAIT_MAX, Outcome

P99_TRIALS_MIN = 200


def table(outcomes: dict[Trial, Outcome]) -> str:
    cells: dict[str, dict[str, list[Outcome]]] = {}
    for trial, outcome in outcomes.items():
        cells.setdefault(trial.fault, {}).setdefault(trial.system, []).append(outcome)
    systems = list(next(iter(cells.values())))
    figures = (
        "p50 / p99 / max" if has_p99(len(outcomes) // len(cells) // len(systems)) else "p50 / max"
    )
    rows = [
        [f"time without work, ms, {figures} (p50 ÷ hustings)", *map(SYSTEMS.__getitem__, systems)]
    ]
    for fault, row in cells.items():
        if fault not in ("pause", "proxy"):
            rows.append([FAULTS[fault].title, *(times(row, system) for system in systems)])
    if "pause" in cells:
        kept = [[each.has_kept_holder for each in cells["pause"][system]] for system in systems]
        rows.append([FAULTS["pause"].title, *map(share, kept)])
    if "proxy" in cells:
        stops = [[each.is_interrupted for each in cells["proxy"][system]] for system in systems]
        rows.append([f"{FAULTS['proxy'].title}: interruptions", *map(share, stops)])
    overlaps = [
        [each.has_overlap for row in cells.values() for each in row[system]] for system in systems
    ]
    rows.append(["trials with two holders at once", *map(share, overlaps)])
    head, *body = (f"| {' | '.join(row)} |" for row in rows)
    return "\n".join([head, "|---" * len(rows[0]) + "|", *body])


def times(row: dict[str, list[Outcome]], system: str) -> str:
    """Formats a cell. Figures cover the trials that recovered, and the others are counted."""
    values, missing = recoveries(row[system]), f"none within {WAIT_MAX:.0f} s"
    if not values:
        return missing
    figures = [statistics.median(values), max(values)]
    if has_p99(len(row[system])):
        figures.insert(1, sorted(values)[-1 - len(values) // 100])
    text = " / ".join(f"{each:,.0f}" if each >= 100 else f"{each:.1f}" for each in figures)
    if len(values) < len(row[system]):
        return f"{text}; {missing} in {len(row[system]) - len(values)} of {len(row[system])}"
    own = recoveries(row.get("hustings", []))
    if system == "hustings" or len(own) < len(values):
        return text
    ratio = figures[0] / statistics.median(own)
    return f"{text} ({ratio:.0f}×)" if ratio >= 10 else f"{text} ({ratio:#.2g}×)"


def cores(loads: list[Load]) -> str:
    own, machine = max(loads)
    return f"the benchmark used {own:.2f} cores, and the whole machine {machine:.2f}"


def recoveries(outcomes: list[Outcome]) -> list[float]:
    return [each.without_work_ms for each in outcomes if each.without_work_ms is not None]


def has_p99(trials: int) -> bool:
    return trials >= P99_TRIALS_MIN


def share(flags: list[bool]) -> str:
    return f"{sum(flags)} of {len(flags)}"
