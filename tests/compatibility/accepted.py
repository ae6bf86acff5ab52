"""The one table of differences that the gate accepts in a program of the last release.

Each needs an upgrade step in the changelog. The gate runs the program unchanged, and fails unless
it shows the symptom. It then takes the step, after which the program may not differ at all.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

GUIDE = "### Upgrade from 0.1.8"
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
    # A `####` heading under GUIDE.
    heading: str
    check: Check
    program: str
    # Part of what the unchanged program, its member or its compiler prints.
    symptom: str
    step: tuple[Edit, ...]

    def is_gone(self) -> str:
        return f"{self.program} no longer shows {self.symptom!r}: remove its row in accepted.py"


SINGLE = "`single` needs `data` or `volatile`"
SINGLE_REFUSED = "a directory is required"
ADD_DATA = (Edit(COMMAND, "--single", "--single --data data"),)

ONLY_MEMBER = "A member that lists only itself does not start"
STATE_SIZE = (
    Edit(
        "examples/agents/src/processes.rs", ".peers(", ".expect_members(self.members.len()).peers("
    ),
)

RETRIES = "Retries wait longer"
# Cron implementations disagree on its days.
DISPUTED = '"0 0 */2 1 1 UTC"'

FENCE_LAYER = "`FenceLayer` needs a store, or `volatile`"
COLLECTOR = "examples/agents/src/collector.rs"
READER = Path(__file__).resolve().parents[2] / "crates/trace"
ADD_READER = f"\n[dependencies]\nhustings-trace = {{ path = '{READER}' }}\n"
WORKER = "examples/agents/src/worker.rs"
A2A = "examples/neighbours/src/bin/a2a.rs"
STORED_LAYER = """{
        let store = worker.store.clone();
        FenceLayer::stored(newest.unwrap_or(0).unsigned_abs(), "agents", "main", move |fence| {
            let store = store.clone();
            async move { store.write_fenced(fence, |_| Ok(())).await }
        })
    }"""

ACCEPTED = [
    Accepted(
        FENCE_LAYER,
        Check.RUST_BUILD,
        WORKER,
        "named `after` found for struct `FenceLayer`",
        (
            Edit(
                WORKER,
                'FenceLayer::after(newest.unwrap_or(0).unsigned_abs(), "agents", "main")',
                STORED_LAYER,
            ),
        ),
    ),
    Accepted(
        FENCE_LAYER,
        Check.RUST_BUILD,
        A2A,
        "named `new` found for struct `FenceLayer`",
        (Edit(A2A, "FenceLayer::new", "FenceLayer::volatile"),),
    ),
    Accepted(
        "The reader of traces is a package of its own",
        Check.RUST_BUILD,
        COLLECTOR,
        "unresolved import `hustings::trace`",
        (
            Edit("examples/agents/Cargo.toml", "\n[dependencies]\n", ADD_READER),
            Edit(COLLECTOR, "hustings::trace", "hustings_trace"),
            Edit("examples/agents/src/bin/cascade.rs", "hustings::trace", "hustings_trace"),
        ),
    ),
    Accepted(
        SINGLE,
        Check.RUST_RUN,
        "service",
        SINGLE_REFUSED,
        (Edit(COMMAND, "HUSTINGS_SINGLE=true", "HUSTINGS_SINGLE=true HUSTINGS_DATA=data"),),
    ),
    Accepted(ONLY_MEMBER, Check.RUST_RUN, "mcp", "names only this member", STATE_SIZE),
    Accepted(ONLY_MEMBER, Check.RUST_RUN, "a2a", "names only this member", STATE_SIZE),
    Accepted(SINGLE, Check.MANUAL, "python-readme", SINGLE_REFUSED, ADD_DATA),
    Accepted(SINGLE, Check.MANUAL, "command-idle", SINGLE_REFUSED, ADD_DATA),
    Accepted(SINGLE, Check.MANUAL, "command-finishes", SINGLE_REFUSED, ADD_DATA),
    Accepted(
        "Node's fence refuses calls that could split a transaction",
        Check.MANUAL,
        "node-awaited",
        "pass its client",
        (
            Edit("described.mjs", 'nested"))', 'nested"), client)'),
            Edit("described.mjs", 'again"))', 'again"), client)'),
        ),
    ),
    Accepted(
        SINGLE,
        Check.OLD_PACKAGES,
        "test_who_leads.py::test_the_command_of_a_plain_run_is_the_leader[python]",
        SINGLE_REFUSED,
        (Edit("test_who_leads.py", '"--single"', '"--single", "--volatile"'),),
    ),
    Accepted(
        SINGLE,
        Check.OLD_PACKAGES,
        "test_socket_files.py::test_a_removed_directory_comes_back_with_its_mode_lock_and_lease",
        SINGLE_REFUSED,
        (
            Edit(
                "test_socket_files.py",
                '"--single", "--socket"',
                '"--single", "--volatile", "--socket"',
            ),
        ),
    ),
    Accepted(
        "A single member's fence has a stamp",
        Check.OLD_PACKAGES,
        "test_member.py::test_the_answers_have_the_documented_fields",
        "== '0000000000000000'",
        (
            Edit("test_member.py", '("bootstrap") == "0" * 16', '("bootstrap") != "0" * 16'),
            # This test allows no further field, though the protocol does.
            Edit(
                "test_member.py", 'grant.pop("node")', 'grant.pop("node") and grant.pop("features")'
            ),
        ),
    ),
    # A rare job no longer gets a warning about its retries. These tests need any other warning.
    Accepted(
        RETRIES,
        Check.OLD_PACKAGES,
        "test_member_jobs.py::test_every_client_gets_a_warning_and_the_member_logs_it_once",
        "KeyError: 'warnings'",
        (
            Edit("test_member_jobs.py", '"@daily")["warnings"]', f'{DISPUTED})["warnings"]'),
            Edit("test_member_jobs.py", '"retry_for" in warning', '"disagree" in warning'),
        ),
    ),
    Accepted(
        RETRIES,
        Check.OLD_PACKAGES,
        "test_jobs.py::test_the_members_warnings_and_an_ignored_zone_are_logged_once[python-UTC]",
        "not enough values to unpack",
        (
            Edit(
                "test_jobs.py",
                '"bare", "schedule": "@yearly UTC"',
                f'"bare", "schedule": {DISPUTED}',
            ),
            Edit("test_jobs.py", '"retry_for|retryFor", retries', '"disagree", retries'),
        ),
    ),
    Accepted(
        "Errors show only the origin of an HTTP URL",
        Check.OLD_PACKAGES,
        "test_passwords.py::test_no_record_of_a_failure_has_the_api_key[fail_job]",
        "until the error is in the status",
        (Edit("test_passwords.py", 'b"&region=north" in', 'b"https://m.example/***" in'),),
    ),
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
    """Returns the `####` headings under GUIDE."""
    guide = changelog.partition(f"\n{GUIDE}\n")[2]
    guide = re.split(r"^#{1,3} ", guide, maxsplit=1, flags=re.MULTILINE)[0]
    return set(re.findall(r"^#### (.*)$", guide, re.MULTILINE))
