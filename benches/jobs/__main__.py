"""Measures scheduled jobs. The method and the commands are in benches/README.md."""

import argparse
import signal
import sys
from pathlib import Path

SHARED = ("tests/chaos/jobs", "clients/conformance", "benches/locks")
sys.path += [str(Path(__file__).resolve().parents[2] / folder) for folder in SHARED]

from costs import lateness, overhead
from long_runs import long_runs
from restarts import compare


def main() -> None:
    parser = argparse.ArgumentParser(prog="benches/jobs", description=__doc__)
    parser.add_argument("part", choices=["restarts", "long", "lateness", "overhead"])
    parser.add_argument("--rounds", type=int, default=7, help="restarts: deploys, and kills (7)")
    parser.add_argument("--seed", type=int, default=1, help="restarts: their times and order (1)")
    parser.add_argument("--runs", type=int, default=60, help="lateness: runs in each row (60)")
    parser.add_argument("--seconds", type=int, default=90, help="overhead: its length (90)")
    parser.add_argument("--baseline", type=Path, help="another checkout, built for release")
    options = parser.parse_args()
    if min(options.rounds, options.runs, options.seconds) < 1:
        parser.error("--rounds, --runs and --seconds must be at least 1")

    baseline = options.baseline and options.baseline.resolve()
    if baseline and options.part == "restarts":
        parser.error("restarts has no baseline: run it in the other checkout")
    if baseline and not (baseline / "target/release/examples/embedded").exists():
        parser.error(f"{baseline} has no release build: see benches/README.md")

    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    if options.part == "restarts":
        compare(options.rounds, options.seed)
    elif options.part == "long":
        long_runs(baseline)
    elif options.part == "lateness":
        lateness(options.runs, baseline)
    else:
        overhead(options.seconds, baseline)


if __name__ == "__main__":
    main()
