"""The one table of differences that the gate accepts in a program of the last release.

Each needs an upgrade step in the changelog. The gate runs the program unchanged, and fails unless
it shows the symptom. It then takes the step, after which the program may not differ at all.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

GUIDE = "### Upgrade from 0.2.0"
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


OWN_TIME = "Cancelled work is killed only after its time limit"
SCHEDULES = "More ambiguous schedules are refused"

# The program declares its jobs in vain, so no attempt connects to the test.
ZONE_TEST = "test_jobs.py::test_the_members_warnings_and_an_ignored_zone_are_logged_once[node-UTC]"
ZONE_SYMPTOM = "attempt = lab.accept()"
ZONE_STEP = (
    Edit(
        "test_jobs.py",
        'YEARLY, {"name": "disputed", "schedule": "0 0 */31 1 1 UTC"}',
        'YEARLY | {"schedule": "@yearly UTC"}, {"name": "clear", "schedule": "0 0 1 1 1 UTC"}',
    ),
    Edit(
        "test_jobs.py",
        'zone, days = (lab.directory / "drivers.log").read_text().splitlines()\n'
        '    assert "report" in zone and "Asia/Tokyo" in zone\n'
        '    assert "disputed" in days and "cron implementations disagree" in days',
        'assert (lab.directory / "drivers.log").read_text() == ""',
    ),
)

ACCEPTED = [
    # It has a collector of its own, which does not accept gzip.
    Accepted(
        "Exports are compressed",
        Check.RUST_RUN,
        "cascade",
        "OTEL_EXPORTER_OTLP_COMPRESSION=none turns gzip off",
        (Edit(COMMAND, "cascade", "OTEL_EXPORTER_OTLP_COMPRESSION=none cascade"),),
    ),
    # So has this test.
    Accepted(
        "Exports are compressed",
        Check.OLD_PACKAGES,
        "test_passwords.py::test_no_record_of_a_failure_has_a_token[fail_work]",
        "until the error is in the spans",
        (
            Edit(
                "test_passwords.py",
                '"OTEL_BSP_SCHEDULE_DELAY"',
                '"OTEL_EXPORTER_OTLP_COMPRESSION": "none", "OTEL_BSP_SCHEDULE_DELAY"',
            ),
        ),
    ),
    Accepted(SCHEDULES, Check.OLD_PACKAGES, ZONE_TEST, ZONE_SYMPTOM, ZONE_STEP),
    Accepted(SCHEDULES, Check.OLD_MEMBER, ZONE_TEST, ZONE_SYMPTOM, ZONE_STEP),
    Accepted(
        SCHEDULES,
        Check.OLD_PACKAGES,
        "test_member_jobs.py::test_every_client_gets_a_warning_and_the_member_logs_it_once",
        "KeyError: 'warnings'",
        (
            Edit(
                "test_member_jobs.py",
                '[warning] = client.ask("job", name="a", schedule="0 9 */2 * mon")["warnings"]',
                'assert client.ask("job", name="a", schedule="0 9 1-31/2 * mon") == IDLE',
            ),
            Edit(
                "test_member_jobs.py",
                '"disagree" in warning and lab.logs().count(warning) == 1',
                '"disagree" not in lab.logs()',
            ),
        ),
    ),
    Accepted(
        SCHEDULES,
        Check.OLD_PACKAGES,
        "test_member_jobs.py::test_the_member_refuses_the_schedules_that_the_test_doubles_refuse",
        "'invalid_job' == None",
        (
            Edit("schedules.json", '"0 9 */2 * mon"', '"0 9 1-31/2 * mon"'),
            Edit("schedules.json", '"0 9 1 * */3"', '"0 9 1 * 0-6/3"'),
            Edit("schedules.json", '"0 9 15,* * mon"', '"0 9 1-31 * mon"'),
        ),
    ),
    Accepted(
        OWN_TIME,
        Check.OLD_PACKAGES,
        "test_kill_holder.py::test_a_holder_that_does_not_release_is_killed[closed connection]",
        "TimeoutExpired",
        (Edit("test_kill_holder.py", '"1s" if cause == "stall"', '"1s" if cause != "shutdown"'),),
    ),
    Accepted(
        OWN_TIME,
        Check.OLD_PACKAGES,
        "test_finishing.py::test_work_that_hangs_after_its_own_abort_is_killed",
        "TimeoutExpired",
        (Edit("test_finishing.py", '"--kill-holder",', '"--kill-holder", "--work-timeout=1s",'),),
    ),
    # This test allows no further feature, though the protocol does.
    Accepted(
        "A blocked run gets its time limit",
        Check.OLD_PACKAGES,
        "test_member.py::test_the_answers_have_the_documented_fields",
        "'blocked' != 'blocker'",
        (Edit("test_member.py", '== ["blocker",', '== ["blocked", "blocker",'),),
    ),
]

# Released conformance tests that play a member older than the release, which no package supports.
RETIRED_TESTS = [
    "test_an_old_member_is_an_error",
    "test_a_grant_that_lacks_features_starts_no_job",
    "test_a_member_that_was_rolled_back_is_tried_again",
    "test_a_member_that_refuses_a_renewal_is_too_old",
]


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
