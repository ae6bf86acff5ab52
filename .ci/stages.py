"""Runs the stages of .ci/stages.toml that have not yet passed on their current inputs."""

import argparse
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import tomllib

TABLE = ".ci/stages.toml"
# The prefixes of variables that change what a stage tests.
VARIABLES = ("HUSTINGS_", "FENCE_", "FAULT_", "RUSTFLAGS", "PYTEST_ADDOPTS")


@dataclass
class Stage:
    minutes: int
    paths: list[str]
    programs: list[str]
    run: str
    uses_last_commit: bool = False

    def lists(self, path: str) -> bool:
        excluded = tuple(prefix[1:] for prefix in self.paths if prefix.startswith("!"))
        return path.startswith(tuple(self.paths)) and not path.startswith(excluded)


class Tree:
    """The files and the stages of one git tree."""

    def __init__(self, revision: str) -> None:
        entries = git("ls-tree", "-rz", revision).split("\0")[:-1]
        self.files = {entry.split("\t", 1)[1]: entry for entry in entries}

        # A stage depends on its own row of the table only.
        has_table = self.files.pop(TABLE, None) is not None
        self.stages = parse(git("show", f"{revision}:{TABLE}")) if has_table else {}
        self.listed = {
            path for path in self.files if any(stage.lists(path) for stage in self.stages.values())
        }

    def inputs(self, name: str) -> list[str]:
        stage = self.stages.get(name)
        if stage is None:
            return []

        files = [
            entry
            for path, entry in self.files.items()
            if "*" in stage.paths or stage.lists(path) or path not in self.listed
        ]
        return [stage.run, *stage.programs, *files]


def main() -> int:
    arguments = parse_arguments()
    tree = working_tree()
    names = arguments.only or list(tree.stages)
    if unknown := set(names) - set(tree.stages):
        sys.exit(f"unknown stage {', '.join(unknown)}: choose from {', '.join(tree.stages)}")

    if arguments.since:
        earlier = Tree(arguments.since)
        names = [name for name in names if earlier.inputs(name) != tree.inputs(name)]

    outstanding = []
    for name in names:
        record = record_of(name, tree)
        if record.exists() and not arguments.again:
            print(f"{name:18} {record.read_text()}")
        else:
            print(f"{name:18} outstanding, usually {tree.stages[name].minutes} min")
            outstanding.append(name)

    minutes = sum(tree.stages[name].minutes for name in outstanding)
    print(f"{len(outstanding)} of {len(tree.stages)} stages to run, usually {minutes} min")
    if arguments.list:
        return 0

    results = {name: run(name) for name in outstanding}
    for name, (_, outcome) in results.items():
        print(f"{name:18} {outcome}")
    return 0 if all(has_passed for has_passed, _ in results.values()) else 1


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=".ci/full", description=__doc__)
    parser.add_argument("--only", nargs="+", action="extend", metavar="STAGE", help="these stages")
    parser.add_argument("--since", metavar="COMMIT", help="stages whose inputs changed since then")
    parser.add_argument("--again", action="store_true", help="repeat stages that have passed")
    parser.add_argument("--list", action="store_true", help="show the selection, and run nothing")
    return parser.parse_args()


def parse(text: str) -> dict[str, Stage]:
    table = tomllib.loads(text)
    groups = table.pop("groups")

    for row in table.values():
        row["paths"] = [
            path
            for item in row["paths"]
            for path in (groups[item[1:]] if item.startswith("@") else [item])
        ]
    return {name: Stage(**row) for name, row in table.items()}


def run(name: str) -> tuple[bool, str]:
    """Runs one stage. Returns whether it passed, and its line for the summary."""
    tree = working_tree()
    stage = tree.stages[name]
    record = record_of(name, tree)
    record.parent.mkdir(parents=True, exist_ok=True)
    record.unlink(missing_ok=True)

    print(f"==> {name}: {stage.run}", flush=True)
    script = f"source .ci/provide\nprovide {' '.join(stage.programs)}\n{stage.run}"
    began = time.monotonic()
    has_passed = subprocess.run(["bash", "-ec", script], check=False).returncode == 0
    outcome = f"{'passed' if has_passed else 'FAILED'} in {time.monotonic() - began:.0f} s"

    if record != record_of(name, working_tree()):
        outcome += ", and stays outstanding: its inputs changed meanwhile"
    elif has_passed:
        record.write_text(outcome)

    with (record.parent / "times.log").open("a") as log:
        print(time.strftime("%F %T"), name, outcome, file=log)
    print(f"<== {name}: {outcome}", flush=True)
    return has_passed, outcome


def record_of(name: str, tree: Tree) -> Path:
    """The file that exists if the stage has passed on these inputs."""
    inputs = tree.inputs(name)
    if tree.stages[name].uses_last_commit:
        inputs += Tree("HEAD").inputs(name)

    variables = sorted(item for item in os.environ.items() if item[0].startswith(VARIABLES))
    compiler = subprocess.getoutput("rustc --version")
    digest = hashlib.sha256(repr((inputs, variables, compiler)).encode()).hexdigest()
    return Path(os.environ["STAGE_RECORDS"], f"{name}-{digest}")


def working_tree() -> Tree:
    """Includes uncommitted and untracked files. The real index stays as it is."""
    with tempfile.TemporaryDirectory() as folder:
        index = shutil.copy2(git("rev-parse", "--git-path", "index"), folder)
        git("add", "--all", GIT_INDEX_FILE=index)
        return Tree(git("write-tree", GIT_INDEX_FILE=index))


def git(*arguments: str, **variables: str) -> str:
    try:
        output = subprocess.check_output(["git", *arguments], env=os.environ | variables)
    except subprocess.CalledProcessError:
        sys.exit(f"git {' '.join(arguments)} failed")
    return os.fsdecode(output).strip()


if __name__ == "__main__":
    sys.exit(main())
