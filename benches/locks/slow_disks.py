"""Compares the time to a working leader after a crash, with slow disks, in hustings and etcd.

It needs Linux, Python 3.15, psycopg, and `etcd` and `strace` on PATH. The method is in
benches/README.md. It exits with 1 if hustings takes longer than one lease plus five syncs, or uses
more than three terms.
"""

import argparse
import contextlib
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from time import monotonic

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "clients/python/src"))
sys.path.append(str(Path(__file__).resolve().parents[2] / "tests/support"))

from batches import SETTLE, SPACING, START_MAX, wait_until
from clusters import Cluster, EtcdCluster, HustingsCluster
from load import Load, Meter
from report import cores
from servers import Server, Servers, scratch_folder

SYSTEMS = ("hustings", "etcd")
SYNCS = [0.1, 1.0, 3.0, 8.0]
SLOW_SURVIVORS = {1: "one survivor", 2: "all"}
# The lease grant at the default tolerance of 2 s, in seconds.
LEASE = 2.635
TERMS_MAX = 3
POLL = 0.1


@dataclass(frozen=True)
class Trial:
    system: str
    # Seconds added to each sync.
    sync: float
    slow_survivors: int
    number: int


@dataclass(frozen=True)
class Outcome:
    # None if no leader worked within the time limit.
    seconds: float | None
    terms: int


def main() -> None:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))

    outcomes: dict[Trial, Outcome] = {}
    loads = []
    for number in range(arguments.trials):
        trials = [
            Trial(system, sync, slow_survivors, number)
            for slow_survivors in SLOW_SURVIVORS
            for sync in arguments.syncs
            for system in SYSTEMS
        ]
        with scratch_folder() as template, Servers(arguments.program, template) as servers:
            batch, load = run_batch(trials, servers, arguments.limit)
        outcomes.update(batch)
        loads.append(load)
        print(f"{number + 1} of {arguments.trials} batches, {cores([load])}", file=sys.stderr)
        if arguments.json is not None:
            records = [{**asdict(trial), **asdict(each)} for trial, each in outcomes.items()]
            arguments.json.write_text(json.dumps(records, indent=1) + "\n")

    print(table(outcomes, arguments.limit))
    print(f"\nTrials in each cell: {arguments.trials}. In the busiest batch, {cores(loads)}.")
    failures = [
        f"hustings failed: {trial}, {outcome}"
        for trial, outcome in outcomes.items()
        if trial.system == "hustings" and not is_within_bounds(trial, outcome)
    ]
    if failures:
        raise SystemExit("\n".join(failures))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the hustings command")
    parser.add_argument("syncs", type=float, nargs="*", default=SYNCS, help="in s (0.1 1 3 8)")
    parser.add_argument("--trials", type=int, default=4, metavar="N", help="in each cell (4)")
    parser.add_argument("--limit", type=float, default=55, metavar="S", help="of a trial (55)")
    parser.add_argument("--json", type=Path, metavar="FILE", help="saves each trial")
    arguments = parser.parse_intermixed_args()

    if not all(each > 0 for each in (arguments.trials, arguments.limit, *arguments.syncs)):
        parser.error("--trials, --limit and each sync must be above 0")
    arguments.program = arguments.program.resolve()
    if shutil.which(arguments.program) is None:
        parser.error(f"{arguments.program} is not an executable file")
    for tool in ("etcd", "strace"):
        if shutil.which(tool) is None:
            parser.error(f"{tool} is not on PATH: install it")
    return arguments


def run_batch(
    trials: list[Trial], servers: Servers, limit: float
) -> tuple[dict[Trial, Outcome], Load]:
    """Runs the trials side by side, each on a cluster of its own."""
    clusters = start_clusters(trials, servers)
    for trial, cluster in clusters.items():
        survivors = cluster.followers()
        # The trials take turns, because the first successor's disk may matter more.
        if trial.number % 2 == 1:
            survivors.reverse()
        for survivor in survivors[: trial.slow_survivors]:
            servers.enter_context(slow_syncs(survivor, trial.sync))

    meter = Meter()
    for cluster in clusters.values():
        time.sleep(SPACING)
        cluster.crash_leader()

    outcomes: dict[Trial, Outcome] = {}
    while clusters:
        time.sleep(POLL)
        for trial, cluster in list(clusters.items()):
            seconds = cluster.time_to_work()
            if seconds is not None or monotonic() > cluster.crashed_at + limit:
                outcomes[trial] = Outcome(seconds, cluster.terms_used())
                del clusters[trial]
                # A finished cluster would only take CPU time from the others.
                for server in cluster.servers:
                    server.crash()
    return outcomes, meter.read()


def start_clusters(trials: list[Trial], servers: Servers) -> dict[Trial, Cluster]:
    clusters: dict[Trial, Cluster] = {
        trial: HustingsCluster(servers) if trial.system == "hustings" else EtcdCluster(servers)
        for trial in trials
    }
    limit = monotonic() + START_MAX
    wait_until(lambda: monotonic() > limit or all(each.is_ready() for each in clusters.values()))

    # The new data directories must not be written out during somebody's fsync.
    os.sync()
    time.sleep(SETTLE)
    for trial, cluster in clusters.items():
        if not cluster.is_ready():
            logs = cluster.servers[0].log_tail()
            raise SystemExit(f"no leader before the crash of {trial}. Its servers logged:\n{logs}")
    return clusters


@contextlib.contextmanager
def slow_syncs(server: Server, seconds: float) -> Iterator[None]:
    """Delays each sync of a running server. A start with such syncs would take minutes."""
    command = [
        *("strace", "--follow-forks", f"--attach={server.process.pid}", "--output=/dev/null"),
        "--trace=fsync,fdatasync",
        f"--inject=fsync,fdatasync:delay_enter={round(seconds * 1e6)}",
    ]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as strace:
        try:
            assert strace.stderr is not None, "it is a pipe"
            if "attached" not in (line := strace.stderr.readline()):
                raise SystemExit(f"strace needs permission to attach, such as root's: {line}")
            yield
        finally:
            strace.kill()


def bound(sync: float) -> float:
    return LEASE + 5 * sync


def is_within_bounds(trial: Trial, outcome: Outcome) -> bool:
    is_in_time = outcome.seconds is not None and outcome.seconds <= bound(trial.sync)
    return is_in_time and outcome.terms <= TERMS_MAX


def table(outcomes: dict[Trial, Outcome], limit: float) -> str:
    cells: dict[tuple[int, float], dict[str, list[Outcome]]] = {}
    for trial, outcome in outcomes.items():
        row = cells.setdefault((trial.slow_survivors, trial.sync), {})
        row.setdefault(trial.system, []).append(outcome)

    lines = [
        "| slow disks | sync, s | bound, s | hustings, s | terms | etcd, s | terms |",
        "|---" * 7 + "|",
    ]
    for (slow_survivors, sync), row in sorted(cells.items()):
        texts = [SLOW_SURVIVORS[slow_survivors], f"{sync:g}", f"{bound(sync):.2f}"]
        for system in SYSTEMS:
            texts += [times(row[system], limit), str(max(each.terms for each in row[system]))]
        lines.append(f"| {' | '.join(texts)} |")
    lines.append("\nTimes are the median / the slowest trial. Terms are the most in any trial.")
    return "\n".join(lines)


def times(outcomes: list[Outcome], limit: float) -> str:
    """Formats a cell. Figures cover the trials that recovered, and the others are counted."""
    values = [each.seconds for each in outcomes if each.seconds is not None]
    missing = f"none within {limit:g} s"
    if not values:
        return missing

    text = f"{statistics.median(values):.2f} / {max(values):.2f}"
    if len(values) < len(outcomes):
        return f"{text}; {missing} in {len(outcomes) - len(values)} of {len(outcomes)}"
    return text


if __name__ == "__main__":
    main()
