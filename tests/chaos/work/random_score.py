"""Scores the recording of a random incident.

It judges the answers of `why` from each source (live, journals and spans), and checks that the
*views* (`status`, `why` and the alerts) agree. `is_new` is false for a recording of an earlier run,
whose live answer is replaced by asking the current program about the stored journals.
"""

import json
from collections import defaultdict
from pathlib import Path
from typing import Any, NamedTuple

from agreement import Sample, lasting_disagreements
from model import Model
from random_judge import Verdict, judge
from service_judge import false_views, judge_why
from service_truth import ServiceTruth
from truth import Truth
from views import ask_why

SAMPLING = 2  # seconds that a sample of the views can take


class Score(NamedTuple):
    """The result of one moment of an incident."""

    family: str
    heading: str
    verdicts: dict[str, Verdict]  # of `why`, by source
    disagreements: list[str]
    false_views: list[str]

    def print_misses(self) -> None:
        misses = defaultdict(list)
        for source, verdict in self.verdicts.items():
            if verdict.cause != "right":
                misses[f"{verdict.cause}: {verdict.said}"].append(source)
            for breach in verdict.breaches:
                misses[f"BREACH: {breach}"].append(source)

        lines = [f"{', '.join(sources)}: {miss}" for miss, sources in misses.items()]
        lines += [f"DISAGREEMENT: {it}" for it in self.disagreements]
        lines += [f"BREACH: {it}" for it in self.false_views]
        if lines:
            print(self.heading, *lines, sep="\n  ", flush=True)


def score(folder: Path, is_new: bool) -> list[Score]:
    stored = json.loads((folder / "truth.json").read_text())
    log = (folder / "work.log").read_text()
    if "readings" not in stored:
        return [score_overlapping(folder, Truth(stored, log), stored, is_new)]
    return [
        score_service(folder / name, ServiceTruth(stored, log, name), reading, is_new)
        for name, reading in stored["readings"].items()
    ]


def score_overlapping(folder: Path, truth: Truth, reading: dict[str, Any], is_new: bool) -> Score:
    answering = "".join(reading["answering"])
    samples = [Sample(**it) for it in reading["samples"]]

    # If a fault struck during the sample, the journals show what `status` could not yet see.
    is_settled = not any(0 < truth.end - act.begin < SAMPLING for act in truth.acts)
    if not is_new and is_settled:
        # Without a majority of true clocks, the true time could select the wrong records.
        knows_time = len(answering) == 3 or not truth.wrong_clocks() & set(answering)
        samples = [ask_again(it, folder, answering, knows_time) for it in samples]

    verdicts = {
        source: judge(truth, why, answering if source == "live" else "abc")
        for source, why in answers(folder, samples[-1]).items()
    }
    title = heading(folder, truth, sorted(Model(truth).expected()))
    return Score("overlapping", title, verdicts, lasting_disagreements(samples), [])


def score_service(
    folder: Path, truth: ServiceTruth, reading: dict[str, Any], is_new: bool
) -> Score:
    answering = "".join(reading["answering"])
    samples = [Sample(**it) for it in reading["samples"]]
    if not is_new:
        samples = [ask_again(it, folder, answering) for it in samples]

    has_all_journals = {"journals": True, "spans": False, "live": len(answering) == 3}
    verdicts = {
        source: judge_why(truth, why, has_all_journals[source])
        for source, why in answers(folder, samples[-1]).items()
    }
    family = "controls" if truth.kind.effect == "control" else "workload"
    title = heading(folder, truth, truth.kind.causes.split())
    breaches = list(false_views(truth, samples[-1]))
    return Score(family, title, verdicts, lasting_disagreements(samples), breaches)


def ask_again(sample: Sample, folder: Path, answering: str, knows_time: bool = True) -> Sample:
    """Replaces the stored live answer, which may be another program's."""
    if not sample.why:
        return sample
    window = ["--until", f"{sample.at:.3f}"] if knows_time else []
    return sample._replace(why=ask_why(*window, *(folder / f"{it}.journal" for it in answering)))


def answers(folder: Path, sample: Sample) -> dict[str, Any]:
    window = ["--until", f"{sample.at:.3f}"]
    found = {"live": sample.why} if sample.why else {}
    found["journals"] = ask_why(*window, *sorted(folder.glob("?.journal")))
    found["spans"] = ask_why(*window, folder / "spans.jsonl")
    return found


def heading(folder: Path, truth: Truth | ServiceTruth, causes: list[str]) -> str:
    expected = " or ".join(causes)
    return f"{folder} --until {truth.end:.3f}: {truth.describe()}\n  expected: {expected}"
