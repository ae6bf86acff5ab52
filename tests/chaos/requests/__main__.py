"""Runs examples/http through faults, with clients that never retry. See ../README.md."""

import argparse
import shutil
import sys
import tempfile
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))

import drill
import judge
from judge import Call, Fault, Kind, Outcome
from stalls import measuring_stalls

GATE = {Kind.TRANSFER: 3, Kind.DEPLOY: 1, Kind.KILL: 2, Kind.SILENCE: 2}
BENCHMARK = dict.fromkeys(Kind, 6)
# Seconds that the gate adds to each limit of time, because its variants share the machine.
GATE_SLACK = 1.5


def main() -> int:
    options = parse_options()
    planned = BENCHMARK if options.benchmark else GATE
    counts = {kind: count for kind, count in planned.items() if kind in options.faults}
    names = options.variants or (["plain"] if options.benchmark else list(drill.VARIANTS))
    folder = Path(tempfile.mkdtemp(prefix="requests-"))

    with measuring_stalls(folder) as stalls, ThreadPoolExecutor(len(names)) as pool:
        runs = {}
        for name in names:
            (folder / name).mkdir()
            runs[name] = pool.submit(drill.run, folder / name, drill.VARIANTS[name], counts)
        pool.shutdown()

    longest_stall = max((it.ended - it.began for it in stalls), default=0)
    slack = 0 if options.benchmark else GATE_SLACK + longest_stall
    has_passed = True
    for name, run in runs.items():
        print(f"\n{name}")
        if error := run.exception():
            traceback.print_exception(error, file=sys.stdout)
            has_passed = False
        else:
            has_passed &= report(run.result(), slack, folder / name)

    if not has_passed:
        print(f"\nFAILED: the logs are in {folder}")
        return 1
    shutil.rmtree(folder)
    return 0


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--benchmark",
        action="store_true",
        help="six of each fault, with no slack on the times; by default only the plain variant",
    )
    parser.add_argument("--variants", nargs="+", choices=drill.VARIANTS, help="run side by side")
    parser.add_argument("--faults", nargs="+", choices=list(map(str, Kind)), default=list(Kind))
    return parser.parse_args()


def report(result: drill.Result, slack: float, folder: Path) -> bool:
    """Prints the figures and the problems, and returns whether the variant has passed."""
    print("  faults       requests  streams  failed  cut off  open on it  longest wait  target")
    problems = list(result.problems)
    for it in result.figures:
        cut_off = sum(call.outcome == Outcome.CUT_OFF for call in it.errors)
        print(
            f"  {it.faults} {it.kind:10} {it.calls:8} {it.streams:8} {len(it.errors) - cut_off:7}"
            f" {cut_off:8} {it.excused:11} {it.longest_wait:11.2f} s {judge.WAIT_MAX[it.kind]:5} s"
        )
        problems += judge.missed_targets(it, slack)

    streams = [it.outcome for it in result.calls if it.words]
    print(f"  answers: {streams.count(Outcome.STORED)} stored,", end=" ")
    print(f"{streams.count(Outcome.OUTDATED)} refused as outdated")
    print(f"  longest stop of a replica: {result.longest_stop:.1f} s")
    for problem in problems:
        print(f"  PROBLEM: {problem}")

    history: list[Call | Fault] = [*result.calls, *result.faults]
    history.sort(key=lambda it: it.began)
    lines = (" ".join(repr(it).split()) + "\n" for it in history)
    (folder / "history.txt").write_text("".join(lines))
    return not problems


sys.exit(main())
