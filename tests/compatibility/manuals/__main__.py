"""Runs the programs of the released manual on that release and on this one, and fails if one fares
worse without an upgrade step.

Start it with `.ci/compatibility manuals`. The arguments select scenarios.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import situations
from accepted import Check, accepted, upgrade_command, upgrade_files
from database import Databases, running_databases
from deployment import Deployment, Setup
from harness import PROGRAM, Lab
from judge import Outcome, baseline_faults, count_writes, differences
from manual import Excerpt, Manual
from scenarios import NOT_RUN, SCENARIOS, Example, Scenario

HERE = Path(__file__).resolve().parent
RELEASED_TREE = Path(os.environ["RELEASED_TREE"])
RELEASED_MEMBER = Path(os.environ["HUSTINGS_RELEASED"], "hustings")
MANUAL = Manual(RELEASED_TREE)
# Most of a run is waiting.
RUNS_AT_ONCE = 64


class Variant(NamedTuple):
    name: str
    setup: Setup
    # Whether the program has taken its upgrade steps.
    is_upgraded: bool = False


BASELINE = Variant(
    "own release", Setup(RELEASED_MEMBER, RELEASED_MEMBER, RELEASED_TREE / "clients")
)
OLD_PACKAGE = Variant(
    "old package", Setup(Path(PROGRAM), RELEASED_MEMBER, RELEASED_TREE / "clients")
)
NEW_PACKAGE = Variant(
    "new package", Setup(Path(PROGRAM), RELEASED_MEMBER, HERE.parents[2] / "clients")
)


@dataclass(frozen=True)
class Run:
    folder: Path
    outcome: Outcome

    def has_printed(self, text: str) -> bool:
        return any(text in (self.folder / log).read_text() for log in ("stdout", "stderr"))


def main(chosen: list[str]) -> int:
    names = [it.name for it in SCENARIOS]
    if unknown := {*chosen, *(it.program for it in accepted(Check.MANUAL))} - set(names):
        sys.exit(f"no scenario is named {min(unknown)}: choose from {', '.join(names)}")

    excerpts = [excerpt for scenario in SCENARIOS for excerpt in scenario.excerpts()]
    if forgotten := MANUAL.blocks_besides([*excerpts, *NOT_RUN]):
        print("add these programs to SCENARIOS or to NOT_RUN:", *forgotten, sep="\n    ")
        return 1

    scenarios = [it for it in SCENARIOS if it.name in chosen or not chosen]
    with Lab() as lab, running_databases() as databases, ThreadPoolExecutor(RUNS_AT_ONCE) as pool:
        started = [
            {
                it: pool.submit(play, scenario, it, lab.directory, databases)
                for it in variants(scenario)
            }
            for scenario in scenarios
        ]
        passed = [
            report(scenario, {variant: run.result() for variant, run in runs.items()})
            for scenario, runs in zip(scenarios, started, strict=True)
        ]

    print(f"{sum(passed)} of {len(passed)} programs passed")
    return 0 if all(passed) else 1


def variants(scenario: Scenario) -> list[Variant]:
    candidates = []
    if scenario.situation is not situations.without_member:
        candidates.append(OLD_PACKAGE)
    if scenario.uses_package:
        candidates.append(NEW_PACKAGE)

    if accepted(Check.MANUAL, scenario.name):
        candidates += [Variant(f"{it.name} after the step", it.setup, True) for it in candidates]
    return [BASELINE, *candidates]


def play(scenario: Scenario, variant: Variant, lab: Path, databases: Databases) -> Run:
    folder = Path(tempfile.mkdtemp(prefix="run", dir=lab))
    write_files(scenario, folder)
    variables = {**scenario.variables, **databases.create(folder, scenario.rows)}
    command = scenario.command
    if isinstance(command, Excerpt):
        command = MANUAL.command(command)

    if variant.is_upgraded:
        rows = accepted(Check.MANUAL, scenario.name)
        upgrade_files(rows, folder)
        command = upgrade_command(rows, command)

    with Deployment(folder, variant.setup, command, variables) as run:
        try:
            scenario.situation(run)
        except (OSError, subprocess.TimeoutExpired) as error:
            run.outcome.stopped_short = str(error)

    run.outcome.writes = count_writes(run.output(), databases.read(folder, scenario.rows))
    return Run(folder, run.outcome)


def write_files(scenario: Scenario, folder: Path) -> None:
    for name, source in scenario.files.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(source, Excerpt):
            path.write_text(MANUAL.find(source).text)
        elif isinstance(source, Example):
            shutil.copy(RELEASED_TREE / "examples" / source.path, path)
        else:
            shutil.copy(HERE / source, path)


def report(scenario: Scenario, runs: dict[Variant, Run]) -> bool:
    """Prints the verdict on one program."""
    if failures := list(find_failures(scenario, runs)):
        lines = [f"{scenario.name}: FAILED", *failures, f"logs: {save_evidence(scenario, runs)}"]
    else:
        steps = [f"after the step: {it.heading}" for it in accepted(Check.MANUAL, scenario.name)]
        lines = [f"{scenario.name}: passed", *steps]

    print("\n    ".join(lines), flush=True)
    return not failures


def find_failures(scenario: Scenario, runs: dict[Variant, Run]) -> Iterator[str]:
    baseline = runs[BASELINE].outcome
    if faults := list(baseline_faults(baseline, scenario.expected)):
        yield from (f"{BASELINE.name}: {it}" for it in faults)
        return

    rows = accepted(Check.MANUAL, scenario.name)
    seen = set()
    for variant, run in runs.items():
        found = list(differences(baseline, run.outcome))
        shown = {it for it in rows if run.has_printed(it.symptom)}
        if found and shown and not variant.is_upgraded:
            seen |= shown
        else:
            yield from (f"{variant.name}: {it}" for it in found)

    yield from (it.is_gone() for it in rows if it not in seen)


def save_evidence(scenario: Scenario, runs: dict[Variant, Run]) -> Path:
    saved = Path(tempfile.mkdtemp(prefix=f"hustings-releases-{scenario.name}-"))
    for variant, run in runs.items():
        prefix = variant.name.replace(" ", "-")
        (saved / f"{prefix}.outcome").write_text(f"{run.outcome}\n")
        for log in ("stdout", "stderr"):
            shutil.copy(run.folder / log, saved / f"{prefix}.{log}")
    return saved


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
