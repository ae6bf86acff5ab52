"""Compares the time without work under hustings, an etcd lock and locks in PostgreSQL.

It needs Linux, Python 3.15, psycopg, `etcd` and `haproxy` on PATH, and Debian's PostgreSQL. The
method is in benches/README.md. It exits with 1 if hustings does not recover, or its exclusive work
overlaps or is interrupted by a proxy's restart.
"""

import argparse
import json
import shutil
import signal
import sys
from dataclasses import asdict
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "clients/python/src"))
sys.path.append(str(Path(__file__).resolve().parents[2] / "tests/support"))

from batches import Trial, run_batch
from faults import FAULTS
from groups import START_WHEN, SYSTEMS
from outcomes import Outcome
from report import cores, table
from servers import Servers, scratch_folder

# A batch's candidates must fit into the connections of one PostgreSQL.
PARALLEL_MAX = 60


def main() -> None:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    trials = [
        Trial(system, fault, phase=(number + 0.5) / arguments.trials)
        for fault in arguments.faults
        for number in range(arguments.trials)
        for system in arguments.systems
    ]
    outcomes: dict[Trial, Outcome] = {}
    loads = []
    with scratch_folder() as template:
        for at in range(0, len(trials), arguments.parallel):
            with Servers(arguments.program, template) as servers:
                batch = run_batch(trials[at : at + arguments.parallel], servers)
            outcomes.update(batch.outcomes)
            loads.append(batch.load)
            print(f"{len(outcomes)} of {len(trials)} trials, {cores(loads[-1:])}", file=sys.stderr)
            if arguments.json is not None:
                records = [{**asdict(trial), **asdict(each)} for trial, each in outcomes.items()]
                arguments.json.write_text(json.dumps(records, indent=1) + "\n")
    print(table(outcomes))
    print(f"\nTrials in each cell: {arguments.trials}. In the busiest batch, {cores(loads)}.")
    failures = [
        f"hustings failed: {trial}, {outcome}"
        for trial, outcome in outcomes.items()
        if breaks_a_promise(trial, outcome)
    ]
    if failures:
        raise SystemExit("\n".join(failures))


def breaks_a_promise(trial: Trial, outcome: Outcome) -> bool:
    if trial.system not in START_WHEN:
        return False
    is_exclusive = START_WHEN[trial.system] == "exclusive"
    if is_exclusive and trial.fault == "proxy" and outcome.is_interrupted:
        return True
    return outcome.without_work_ms is None or (is_exclusive and outcome.has_overlap)


def parse_arguments() -> argparse.Namespace:
    names = [*SYSTEMS, *FAULTS]
    parser = argparse.ArgumentParser(prog="benches/locks", description=__doc__)
    parser.add_argument("program", type=Path, help="the hustings command")
    parser.add_argument("filters", nargs="*", help=f"systems and faults: {', '.join(names)}")
    parser.add_argument("--trials", type=int, default=20, metavar="N", help="in each cell (20)")
    parser.add_argument("--parallel", type=int, default=35, metavar="N", help="trials at once (35)")
    parser.add_argument("--json", type=Path, metavar="FILE", help="saves each trial")
    arguments = parser.parse_intermixed_args()
    if unknown := [word for word in arguments.filters if word not in names]:
        parser.error(f"{unknown[0]!r} is no system or fault: use {', '.join(names)}")
    if arguments.trials < 1 or not 1 <= arguments.parallel <= PARALLEL_MAX:
        parser.error(f"--trials must be at least 1, and --parallel between 1 and {PARALLEL_MAX}")
    arguments.systems = [name for name in SYSTEMS if name in arguments.filters] or list(SYSTEMS)
    arguments.faults = [name for name in FAULTS if name in arguments.filters] or list(FAULTS)
    arguments.program = arguments.program.resolve()
    if shutil.which(arguments.program) is None:
        parser.error(f"{arguments.program} is not an executable file")
    if "etcd" in arguments.systems and shutil.which("etcd") is None:
        parser.error("etcd is not on PATH: install it, or name only the other systems")
    if "proxy" in arguments.faults and shutil.which("haproxy") is None:
        parser.error("haproxy is not on PATH: install it, or name only the other faults")
    return arguments


if __name__ == "__main__":
    main()
