"""Judges what the clients saw, and the stored rows. Times are in seconds, on one clock."""

import enum
import itertools
import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

# With the default `tolerate_pauses`.
LEASE = 2.5
ANSWER = "an answer of "


class Kind(enum.StrEnum):
    TRANSFER = "transfers"
    DEPLOY = "deploys"
    KILL = "kills"
    SILENCE = "silences"


# The longest wait for a response's head. For a silence, also the time until a write succeeds.
WAIT_MAX = {Kind.TRANSFER: 0.5, Kind.DEPLOY: 0.5, Kind.KILL: LEASE + 0.5, Kind.SILENCE: 7.0}


class Outcome(enum.Enum):
    STORED = enum.auto()
    OUTDATED = enum.auto()
    # No handler has seen the request.
    REFUSED = enum.auto()
    # Any other error before the response's head. The message may be stored.
    FAILED = enum.auto()
    # A stream began, and has no proper end.
    CUT_OFF = enum.auto()


@dataclass
class Call:
    """A write, or with `words` a question and its streamed answer."""

    chat: str
    text: str
    began: float
    words: int = 0
    answered: float | None = None
    ended: float = math.inf
    # The replica to which HAProxy sent it, if that replica has responded.
    replica: str | None = None
    outcome: Outcome = Outcome.FAILED
    # Of the message, or of the answer.
    turn: int | None = None
    error: str = ""

    def has_failed(self) -> bool:
        return self.outcome not in (Outcome.STORED, Outcome.OUTDATED)

    def wait(self) -> float:
        return (self.answered or self.ended) - self.began


class Fault(NamedTuple):
    """A kill ends when the process is gone, and a silence when another member admits requests."""

    kind: Kind
    leader: str
    began: float
    ended: float

    def excuses(self, call: Call) -> bool:
        """Whether the call was open on the killed process, or hung on the silent database."""
        if call.began > self.ended or call.ended < self.began:
            return False

        match self.kind, call.outcome:
            case Kind.KILL | Kind.SILENCE, Outcome.FAILED:
                return True
            case Kind.KILL, Outcome.CUT_OFF:
                return call.replica == self.leader
            case _:
                return False


class Row(NamedTuple):
    chat: str
    turn: int
    text: str
    fence: int


class Figures(NamedTuple):
    """The calls that ended from the first fault of a kind until the first of the next kind."""

    kind: Kind
    faults: int
    calls: int
    streams: int
    errors: list[Call]
    excused: int
    longest_wait: float


def measure(calls: Sequence[Call], faults: Sequence[Fault]) -> Iterator[Figures]:
    phases = [list(group) for _, group in itertools.groupby(faults, lambda it: it.kind)]
    borders = [-math.inf, *(phase[0].began for phase in phases[1:]), math.inf]

    for phase, (began, ended) in zip(phases, itertools.pairwise(borders), strict=True):
        finished = [it for it in calls if began <= it.ended < ended]
        failed = [it for it in finished if it.has_failed()]
        errors = [it for it in failed if not any(fault.excuses(it) for fault in faults)]

        # A stream's wait belongs to the phase in which it got its head.
        waits = [it.wait() for it in calls if began <= it.began + it.wait() < ended]
        waits += [outage(calls, it) for it in phase if it.kind == Kind.SILENCE]

        streams = sum(it.words > 0 for it in finished)
        excused = len(failed) - len(errors)
        yield Figures(
            phase[0].kind, len(phase), len(finished), streams, errors, excused, max(waits)
        )


def outage(calls: Sequence[Call], fault: Fault) -> float:
    """Returns the time from the fault until the first success of a write that began after it."""
    stored = (it for it in calls if it.outcome == Outcome.STORED and not it.words)
    first = min((it.ended for it in stored if it.began > fault.began), default=math.inf)
    return first - fault.began


def missed_targets(figures: Figures, slack: float) -> Iterator[str]:
    for call in figures.errors:
        yield f"{figures.kind}: {name(call)} on {call.replica}: {call.error}"

    limit = WAIT_MAX[figures.kind] + slack
    if figures.longest_wait >= limit:
        yield f"{figures.kind}: a wait of {figures.longest_wait:.2f} s, and the limit is {limit} s"


def wrong_rows(calls: Sequence[Call], rows: Sequence[Row]) -> Iterator[str]:
    """`rows` are in the order in which they were stored."""
    for earlier, later in itertools.pairwise(rows):
        if later.fence < earlier.fence:
            yield f"{later.chat}, turn {later.turn}: stored by a former leader"

    chats: defaultdict[str, list[Row]] = defaultdict(list)
    for row in rows:
        chats[row.chat].append(row)
    for chat, stored in chats.items():
        if [it.turn for it in stored] != list(range(1, len(stored) + 1)):
            yield f"{chat}: the turns are not 1, 2, 3 and so on"
        for text, count in Counter(it.text for it in stored).items():
            if count > 1:
                yield f"{chat}: {text.strip()!r} is stored {count} times"

    for call in calls:
        check = wrong_answer if call.words else wrong_message
        if problem := check(call, chats[call.chat]):
            yield f"{name(call)}: {problem}"
    yield from misordered(calls)


def wrong_message(call: Call, chat: Sequence[Row]) -> str | None:
    turn = next((it.turn for it in chat if it.text == call.text), None)
    if call.outcome == Outcome.FAILED or turn == call.turn:
        return None
    return f"the client was told turn {call.turn}, and the stored turn is {turn}"


def wrong_answer(call: Call, chat: Sequence[Row]) -> str | None:
    question = next((it.turn for it in chat if it.text == call.text), None)
    answer = next((it.turn for it in chat if it.text.startswith(ANSWER)), None)

    if question is None:
        has_begun = call.outcome not in (Outcome.REFUSED, Outcome.FAILED)
        return "the question is lost" if has_begun else None
    if answer not in (None, question + 1):
        return "an outdated answer is stored"

    match call.outcome:
        case Outcome.STORED if answer != call.turn:
            return f"the client was told turn {call.turn}, and the stored turn is {answer}"
        case Outcome.OUTDATED if answer is not None or chat[-1].turn == question:
            return "a good answer was called outdated"
        case Outcome.REFUSED:
            return "a question that was not admitted is stored"
        case _:
            return None


def misordered(calls: Sequence[Call]) -> Iterator[str]:
    """A write that was acknowledged before another began must have the lower turn."""
    stored = sorted((it for it in calls if it.turn), key=lambda it: (it.chat, it.turn))
    for earlier, later in itertools.combinations(stored, 2):
        if earlier.chat == later.chat and later.ended < earlier.began:
            yield f"{name(later)} is stored after {name(earlier)}"


def name(call: Call) -> str:
    return f"{call.text.strip()!r} in {call.chat}"
