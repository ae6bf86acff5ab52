"""Stages incidents of the work, and scores `hustings why`. See tests/chaos/README.md."""

import argparse
import contextlib
import json
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "tests/support"))

import random_run
from judge import Reading
from kinds import KINDS
from processes import fetch, running_process
from stage import ENV, HERE, HOST, PORTS, Disturbed, Stage, read, until

IN_JAEGER = ("fails_once", "exits_0", "stalls", "leader_killed", "transfer", "all_drained")


@contextlib.contextmanager
def jaeger():
    """Yields the URLs of its query API and of its receiver."""
    names = ("PAGE", "QUERY_GRPC", "OTLP_GRPC", "OTLP_HTTP")
    env = {f"JAEGER_{name}": f"{HOST}:{next(PORTS)}" for name in names}
    # Jaeger would export traces of its own queries to port 4317.
    env.update(ENV, OTEL_TRACES_SAMPLER="always_off")
    page = f"http://{env['JAEGER_PAGE']}"
    command = ["jaeger", "--config", "examples/backends/jaeger.yaml"]

    with running_process(command, cwd=HERE.parents[2], env=env, stderr=subprocess.DEVNULL):
        until(lambda: fetch(f"{page}/api/v3/services", timeout=None), "Jaeger")
        yield page, f"http://{env['JAEGER_OTLP_HTTP']}/v1/traces"


def score(directory, page=None):
    """Returns the source, the verdict and the reasons of each reading."""
    truth = json.loads((directory / "truth.json").read_text())
    log, end = (directory / "work.log").read_text(), ["--until", f"{truth['end']:.3f}"]
    readings = [
        ("journals", truth, 0, read(*end, *directory.glob("?.journal"))),
        ("spans", truth, 0, read(*end, directory / "spans.jsonl")),
    ]
    is_all = len(truth["running"]) == len(list(directory.glob("?.journal")))
    if survivors := [directory / f"{node}.journal" for node in truth["running"]]:
        readings += [("survivors", truth, 0, readings[0][3] if is_all else read(*end, *survivors))]
        readings += [("live", truth, 0, truth["live"])]
    if page:
        # One window begins in the first leadership. The other also ends in it, before any fault.
        since, calm = truth["calm"] - 2.5, truth["calm"]
        query = ["--jaeger", page, "--cluster", directory.name, "--since", f"{since:.3f}"]
        readings += [("jaeger", truth, since, read(*query, *end))]
        before = truth | {"causes": [[["cold_start"]]], "state": "running", "running": "abc"}
        query[-1], before["end"] = f"{calm - 6:.3f}", calm
        readings += [("jaeger", before, calm - 6, read(*query, "--until", f"{calm:.3f}"))]
    partial = () if is_all else ("survivors", "live")
    return [
        (source, *Reading(truth, log, since, source not in partial).judge(*answers))
        for source, truth, since, answers in readings
    ]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="KIND[.WAY]", help="default: all")
    parser.add_argument("--random", type=int, metavar="N", help="draw N incidents instead")
    parser.add_argument("--seed", type=int, help="of the draw, or of a delay before each step")
    parser.add_argument("--jobs", type=int, help="incidents at a time (12, or 9 random ones)")
    parser.add_argument("--jaeger", action="store_true", help="also read some from `jaeger`")
    parser.add_argument("--into", type=Path, help="keep the evidence here, or score what is here")
    options = parser.parse_args()
    options.jobs = options.jobs or (9 if options.random else 12)
    if options.random is not None:
        if options.random < 1 or options.seed is None or options.jaeger:
            parser.error("--random needs a count above 0 and --seed, and takes no --jaeger")
        if wrong := set(options.names) - random_run.NAMES:
            parser.error(f"no such kind: {', '.join(wrong)}; see {HERE / 'service_draw.py'}")
        sys.exit(
            random_run.run(options.random, options.seed, options.names, options.jobs, options.into)
        )

    plays = {f"{kind.name}.{way}": (kind, way) for kind in KINDS for way in kind.ways.split()}
    if wrong := set(options.names) - {*plays, *(kind.name for kind in KINDS)}:
        parser.error(f"no such kind: {', '.join(wrong)}; see {HERE / 'kinds.py'}")
    wanted = set(options.names or plays)
    names = [name for name, (kind, _) in plays.items() if {name, kind.name} & wanted]
    root = (options.into or Path(tempfile.mkdtemp(prefix="incidents-"))).resolve()

    def play(name, attempt=1):
        (kind, way), directory = plays[name], root / f"{name.replace('.', '-')}-{attempt}"
        rng = random.Random(f"{options.seed} {name}")
        longest = 0 if options.seed is None else 1.5
        for staged in root.glob(f"{directory.name[:-1]}?/truth.json"):
            return score(staged.parent)
        urls = backend if kind.name in IN_JAEGER else (None, None)
        try:
            time.sleep(0.3 * (names.index(name) % options.jobs))
            Stage(kind, way, directory, lambda: rng.uniform(0, longest), urls[1]).play()
            return score(directory, urls[0])
        except (OSError, RuntimeError, subprocess.SubprocessError) as error:
            if isinstance(error, Disturbed) and attempt < 3:
                print(f"staging {name} again: {error}", flush=True)
                return play(name, attempt + 1)
            return [("staging", "false", [repr(error)])]

    counts = defaultdict(Counter)
    backends = jaeger() if options.jaeger else contextlib.nullcontext((None, None))
    with backends as backend, ThreadPoolExecutor(options.jobs) as pool:
        for name, readings in zip(names, pool.map(play, names), strict=True):
            for source, verdict, reasons in readings:
                counts[source][verdict] += 1
                if reasons:
                    print(f"{verdict}: {name} from {source}: {'; '.join(reasons)}", flush=True)
    total = counts["total"] = sum(counts.values(), Counter())
    for source, count in counts.items():
        print(f"{source:10}", *(f"{count[it]:4} {it}" for it in ("right", "unknown", "false")))

    if counts["staging"]:
        sys.exit(f"FAILED: an incident was not staged. The evidence is in {root}")
    if total["right"] < total.total():
        print(f"The evidence is in {root}")
    elif not options.into:
        shutil.rmtree(root)


main()
