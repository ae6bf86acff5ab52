"""Compares how fast two programs move the work. The method is in benches/README.md."""

import argparse
import os
import signal
import sys
from pathlib import Path

SHARED = ("tests/chaos/jobs", "clients/conformance")
sys.path += [str(Path(__file__).resolve().parents[2] / folder) for folder in SHARED]


def main() -> None:
    parser = argparse.ArgumentParser(prog="benches/moves", description=__doc__)
    parser.add_argument("program", type=Path, help="the `hustings` to measure")
    parser.add_argument("baseline", type=Path, help="another, such as the last release")
    parser.add_argument("--rounds", type=int, default=6, help="failovers of each program (6)")
    parser.add_argument(
        "--period",
        type=int,
        help="instead, count the timely runs of a job with this period in seconds, during a drain",
    )
    options = parser.parse_args()
    if options.period is not None and options.period < 20:
        parser.error("--period must be at least 20, because each run takes 11 s or more")
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")

    programs = [path.resolve() for path in (options.program, options.baseline)]
    for path in programs:
        if not (path.is_file() and os.access(path, os.X_OK)):
            parser.error(f"{path} is no program: build it with `cargo build --release`")

    # The harness reads this when it is imported.
    os.environ["HUSTINGS_PROGRAM"] = str(programs[0])
    from measurements import compare, compare_schedules

    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    if options.period:
        compare_schedules(programs[0], programs[1], options.period)
    else:
        compare(programs[0], programs[1], options.rounds)


if __name__ == "__main__":
    main()
