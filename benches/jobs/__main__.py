"""Measures scheduled jobs. The method and the commands are in docs/internals/performance.md."""

import argparse
import signal
import sys
from pathlib import Path

SHARED = ("tests/chaos/jobs", "clients/conformance", "benches/locks")
sys.path += [str(Path(__file__).resolve().parents[2] / folder) for folder in SHARED]

from costs import lateness, overhead
from restarts import compare


def main() -> None:
    parser = argparse.ArgumentParser(prog="benches/jobs", description=__doc__)
    parser.add_argument("part", choices=["restarts", "lateness", "overhead"])
    parser.add_argument("--rounds", type=int, default=7, help="restarts: deploys, and kills (7)")
    parser.add_argument("--seed", type=int, default=1, help="restarts: their times and order (1)")
    parser.add_argument("--runs", type=int, default=21, help="lateness: runs in each row (21)")
    parser.add_argument("--seconds", type=int, default=90, help="overhead: its length (90)")
    options = parser.parse_args()
    if min(options.rounds, options.runs, options.seconds) < 1:
        parser.error("--rounds, --runs and --seconds must be at least 1")

    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    if options.part == "restarts":
        compare(options.rounds, options.seed)
    elif options.part == "lateness":
        lateness(options.runs)
    else:
        overhead(options.seconds)


if __name__ == "__main__":
    main()
