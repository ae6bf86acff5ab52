"""Measures how the commands that read evidence grow with their input. See benches/README.md."""

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import journals
import spans

RATIO_MAX = 12
WHY_TO_TERMS_MAX = 2
# A shared machine's speed changes within seconds, so the two sizes take turns.
ROUNDS = 5

OF_MEMBERS = ("terms", "why", "explain", "who", "merge", "state", "stats", "check", "render")
OF_JOBS = ("terms", "why", "explain", "stats", "check", "render")
OF_AGENTS = ("request", "costs", "graph", "state", "stats", "render")
FLAGS = {"who": ["--term", "2"], "render": ["--output", "page.html"]}


class Shape(NamedTuple):
    generate: Callable[[int], Iterator[str]]
    usual: int
    commands: tuple[str, ...]


class Cost(NamedTuple):
    seconds: float
    megabytes: float


SHAPES = {
    "elections": Shape(journals.elections, 100, OF_MEMBERS),
    "hangs": Shape(journals.hangs, 30, OF_JOBS),
    "crash-loop": Shape(journals.crash_loop, 400, OF_JOBS),
    "groups": Shape(journals.groups, 20, OF_MEMBERS),
    "lost-runs": Shape(journals.lost_runs, 5000, OF_JOBS),
    "retries": Shape(journals.retries, 2000, OF_JOBS),
    "conditions": Shape(journals.conditions, 2500, OF_JOBS),
    "jobs": Shape(journals.jobs, 100, OF_JOBS),
    "foreign-spans": Shape(spans.foreign_spans, 200_000, ("why", "state", "stats", "render")),
    "nested-agents": Shape(spans.nested_agents, 4000, ("request", "costs", "graph", "render")),
    "lost-steps": Shape(spans.lost_steps, 1500, ("request", "costs", "graph")),
    "agent-tasks": Shape(spans.agent_tasks, 20, ("why", *OF_AGENTS)),
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="benches/readers", description=__doc__)
    parser.add_argument("program", type=Path, help="a release build of hustings")
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=list(SHAPES))
    parser.add_argument("--commands", nargs="+", choices=sorted({*OF_MEMBERS, *OF_AGENTS}))
    parser.add_argument("--scale", type=float, default=1, help="multiplies all sizes (1)")
    parser.add_argument("--keep", type=Path, help="write the inputs to this directory")
    options = parser.parse_args()

    print("| shape | command | usual | ten times | CPU time | memory |\n|---|---|---|---|---|---|")
    misses = []
    for name in options.shapes:
        shape = SHAPES[name]
        commands = tuple(it for it in shape.commands if it in (options.commands or [it]))
        shape = Shape(shape.generate, max(2, round(shape.usual * options.scale)), commands)
        with tempfile.TemporaryDirectory() as folder:
            misses += compare(options.program.resolve(), name, shape, options.keep or Path(folder))

    if misses:
        sys.exit("Above the target: " + ", ".join(misses))


def compare(program: Path, name: str, shape: Shape, folder: Path) -> list[str]:
    """Prints a row for each command, and returns those that miss a target."""
    if not shape.commands:
        return []

    folder.mkdir(parents=True, exist_ok=True)
    files = []
    for count in shape.usual, 10 * shape.usual:
        files.append(folder.resolve() / f"{name}-{count}")
        with files[-1].open("w") as file:
            file.writelines(shape.generate(count))

    misses, seconds = [], {}
    for command in shape.commands:
        usual, large = measure(program, command, files)
        ratios = large.seconds / usual.seconds, large.megabytes / usual.megabytes
        cells = [f"{it.seconds:.2f} s, {it.megabytes:.0f} MB" for it in (usual, large)]
        cells += [f"{ratio:.1f}" for ratio in ratios]
        print("|", " | ".join([f"{name}, {shape.usual}", command, *cells]), "|", flush=True)

        seconds[command] = large.seconds
        if max(ratios) > RATIO_MAX:
            misses.append(f"{command} on {name}")

    if name == "lost-runs" and {"why", "terms"} <= seconds.keys():
        ratio = seconds["why"] / seconds["terms"]
        print(f"| {name}, {10 * shape.usual} | why against terms | | | {ratio:.1f} | |")
        if ratio > WHY_TO_TERMS_MAX:
            misses.append(f"why against terms on {name}")
    return misses


def measure(program: Path, command: str, files: list[Path]) -> list[Cost]:
    """Returns the cost of the median run on each file."""
    rounds = [[run(program, command, file) for file in files] for _ in range(ROUNDS)]
    return [sorted(costs)[ROUNDS // 2] for costs in zip(*rounds, strict=True)]


def run(program: Path, command: str, file: Path) -> Cost:
    # A child's peak memory starts at its parent's size, so a small program measures it.
    line = ["time", "-q", "-f%M", str(program), command, *FLAGS.get(command, []), str(file)]
    with tempfile.TemporaryFile("w+") as errors:
        child = subprocess.Popen(line, cwd=file.parent, stdout=subprocess.DEVNULL, stderr=errors)
        _, status, used = os.wait4(child.pid, 0)
        child.returncode = os.waitstatus_to_exitcode(status)
        errors.seek(0)
        *messages, kilobytes = errors.read().splitlines()

    # Status 1 is a verdict on evidence that was read in full. So is 2 without a message.
    if child.returncode not in ((0, 1) if messages else (0, 1, 2)):
        sys.exit("\n".join([f"{command} failed on {file.name}:", *messages[-5:]]))
    return Cost(used.ru_utime + used.ru_stime, int(kilobytes) / 1024)


if __name__ == "__main__":
    main()
