"""Runs the programs in the manuals of earlier releases on their own release and on the candidate,
and fails if one fares worse.

Start it with .ci/clients old-programs.
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import situations
from accepted import reason_to_accept
from database import Databases, running_databases
from deployment import Deployment, Setup
from harness import PROGRAM, Lab
from judge import Outcome, baseline_faults, count_writes, differences
from manual import Excerpt, Manual
from scenarios import NOT_RUN, RELEASES, SCENARIOS, V0_1_2, Scenario

HERE = Path(__file__).resolve().parent
BASELINE, OLD_PACKAGE, NEW_PACKAGE = "own release", "old package", "new package"


@dataclass(frozen=True)
class Release:
    commit: str
    manual: Manual
    member: Path
    clients: Path


@dataclass(frozen=True)
class Run:
    folder: Path
    outcome: Outcome


def main() -> int:
    options = parse_options()
    releases = [load_release(commit, options.trees, options.members) for commit in RELEASES]
    if forgotten := [name for release in releases for name in forgotten_programs(release)]:
        print("add these programs to SCENARIOS or to NOT_RUN:", *forgotten, sep="\n    ")
        return 1

    pairs = [
        (scenario, release)
        for scenario in SCENARIOS
        for release in releases
        if release.commit in scenario.releases
        if scenario.name in options.scenarios or not options.scenarios
    ]
    with (
        Lab() as lab,
        running_databases() as databases,
        ThreadPoolExecutor(options.parallel) as pool,
    ):

        def submit(scenario: Scenario, release: Release) -> dict[str, Future[Run]]:
            return {
                name: pool.submit(play, scenario, release.manual, setup, lab.directory, databases)
                for name, setup in setups(scenario, release, options.clients).items()
            }

        started = [(*pair, submit(*pair)) for pair in pairs]
        reasons: set[str] = set()
        passed = [
            report(scenario, release, {name: it.result() for name, it in runs.items()}, reasons)
            for scenario, release, runs in started
        ]

    for reason in sorted(reasons):
        print(f"accepted: {reason}")
    print(f"{sum(passed)} of {len(passed)} programs fare no worse")
    return 0 if all(passed) else 1


def parse_options() -> argparse.Namespace:
    names = [scenario.name for scenario in SCENARIOS]
    parser = argparse.ArgumentParser(prog=".ci/clients old-programs", description=__doc__)
    parser.add_argument("scenarios", nargs="*", help=f"of {', '.join(names)} (default: all)")
    parser.add_argument("--parallel", type=int, default=64, help="runs at a time (default: 64)")
    for folder in ("--trees", "--members", "--clients"):
        parser.add_argument(folder, type=Path, required=True, help=argparse.SUPPRESS)

    options = parser.parse_args()
    if unknown := set(options.scenarios) - set(names):
        parser.error(f"no scenario is named {min(unknown)}: choose from {', '.join(names)}")
    return options


def load_release(commit: str, trees: Path, members: Path) -> Release:
    tree = trees / commit
    return Release(commit, Manual(tree), members / commit / "bin/hustings", tree / "clients")


def forgotten_programs(release: Release) -> list[str]:
    """Returns the programs of the manual that are neither run nor listed with a reason."""
    scenarios = [it for it in SCENARIOS if release.commit in it.releases]
    excerpts = [excerpt for scenario in scenarios for excerpt in scenario.excerpts()]
    blocks = release.manual.blocks_besides([*excerpts, *NOT_RUN[release.commit]])
    return [f"{release.commit}, {block}" for block in blocks]


def setups(scenario: Scenario, release: Release, new_clients: Path) -> dict[str, Setup]:
    chosen = {BASELINE: Setup(release.member, release.member, release.clients)}
    if scenario.situation is not situations.without_member:
        chosen[OLD_PACKAGE] = Setup(Path(PROGRAM), release.member, release.clients)
    if scenario.uses_package:
        chosen[NEW_PACKAGE] = Setup(Path(PROGRAM), release.member, new_clients)
    return chosen


def play(scenario: Scenario, manual: Manual, setup: Setup, lab: Path, databases: Databases) -> Run:
    folder = Path(tempfile.mkdtemp(prefix="run", dir=lab))
    write_files(scenario, manual, folder)
    variables = {**scenario.variables, **databases.create(folder, scenario.rows)}
    command = scenario.command
    if isinstance(command, Excerpt):
        command = manual.command(command)

    with Deployment(folder, setup, command, variables) as run:
        try:
            scenario.situation(run)
        except (OSError, subprocess.TimeoutExpired) as error:
            run.outcome.stopped_short = str(error)

    run.outcome.writes = count_writes(run.output(), databases.read(folder, scenario.rows))
    return Run(folder, run.outcome)


def write_files(scenario: Scenario, manual: Manual, folder: Path) -> None:
    for name, source in scenario.files.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(source, Excerpt):
            path.write_text(manual.find(source).text)
        else:
            shutil.copy(HERE / source, path)


def report(scenario: Scenario, release: Release, runs: dict[str, Run], reasons: set[str]) -> bool:
    """Prints the verdict on one program, and adds to the reasons of accepted differences."""
    baseline = runs[BASELINE].outcome
    failures = [f"{BASELINE}: {it}" for it in baseline_faults(baseline, scenario.expected)]
    candidates = [] if failures else [name for name in runs if name != BASELINE]

    accepted = []
    for name in candidates:
        for difference in differences(baseline, runs[name].outcome):
            reason = reason_to_accept(scenario.name, name == NEW_PACKAGE, difference)
            if reason and release.commit == V0_1_2:
                accepted.append(f"accepted with the {name}: {difference}")
                reasons.add(reason)
            else:
                failures.append(f"{name}: {difference}")

    lines = [f"{scenario.name} of {release.commit}: {'FAILED' if failures else 'passed'}"]
    lines += [*failures, *accepted]
    if failures:
        lines.append(f"logs: {save_evidence(scenario, runs)}")
    print("\n    ".join(lines), flush=True)
    return not failures


def save_evidence(scenario: Scenario, runs: dict[str, Run]) -> Path:
    saved = Path(tempfile.mkdtemp(prefix=f"hustings-releases-{scenario.name}-"))
    for name, run in runs.items():
        prefix = name.replace(" ", "-")
        (saved / f"{prefix}.outcome").write_text(f"{run.outcome}\n")
        for log in ("stdout", "stderr"):
            shutil.copy(run.folder / log, saved / f"{prefix}.{log}")
    return saved


if __name__ == "__main__":
    sys.exit(main())
