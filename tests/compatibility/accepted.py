"""The one table of differences that the gate accepts in a program of the last release.

Each needs an upgrade step in the changelog. The gate runs the program unchanged, and fails unless
it shows the symptom. It then takes the step, after which the program may not differ at all.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

GUIDE = "### Upgrade from 0.3.0"
# As the file of an edit, the command that starts the program.
COMMAND = "the command"


class Check(Enum):
    """Each says what names one of its programs."""

    RUST_BUILD = "a source file of a Rust example"
    RUST_RUN = "a Rust example"
    MANUAL = "a scenario of `manuals`"
    OLD_PACKAGES = "a released conformance test, with the released packages on this member"
    OLD_MEMBER = "a released conformance test, with these packages on the released member"


@dataclass(frozen=True)
class Edit:
    file: str
    old: str
    new: str

    def apply(self, text: str) -> str:
        if self.old not in text:
            raise LookupError(f"{self.file} does not contain {self.old!r}: correct accepted.py")
        return text.replace(self.old, self.new)


@dataclass(frozen=True)
class Accepted:
    # A `#####` heading in one of the groups under GUIDE.
    heading: str
    check: Check
    program: str
    # Part of what the unchanged program, its member or its compiler prints.
    symptom: str
    step: tuple[Edit, ...]

    def is_gone(self) -> str:
        return f"{self.program} no longer shows {self.symptom!r}: remove its row in accepted.py"


ACCEPTED: list[Accepted] = []

# Released conformance tests that play a member older than the release, which no package supports.
RETIRED_TESTS: list[str] = []


def accepted(check: Check, program: str | None = None) -> list[Accepted]:
    return [it for it in ACCEPTED if it.check is check and program in (None, it.program)]


def upgrade_command(rows: Iterable[Accepted], command: str) -> str:
    for edit in edits(rows):
        if edit.file == COMMAND:
            command = edit.apply(command)
    return command


def upgrade_files(rows: Iterable[Accepted], folder: Path) -> None:
    for edit in edits(rows):
        if edit.file != COMMAND:
            file = folder / edit.file
            file.write_text(edit.apply(file.read_text()))


def edits(rows: Iterable[Accepted]) -> list[Edit]:
    """Returns each edit once, because programs may share a file."""
    return list(dict.fromkeys(edit for row in rows for edit in row.step))


def upgrade_steps(changelog: str) -> set[str]:
    """Returns the `#####` headings under GUIDE. Its `####` headings only group them."""
    guide = changelog.partition(f"\n{GUIDE}\n")[2]
    guide = re.split(r"^#{1,3} ", guide, maxsplit=1, flags=re.MULTILINE)[0]
    return set(re.findall(r"^##### (.*)$", guide, re.MULTILINE))
