"""Edits copies of the client packages, and shows which edits the API check refuses."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from client_api import main

CLIENTS = Path(__file__).resolve().parent.parent / "clients"

# The file, its text before and after the edit, and the expected complaint.
BREAKING = [
    ("hustings/__init__.py", '"leading",', "", "hustings.leading is gone"),
    ("_leadership.py", "def alive(", "def beat(", "blocking.Leadership.alive is gone"),
    ("_leadership.py", "async def confirm(self", "async def confirm(self, x", "now requires x"),
    ("_errors.py", "Lost(HustingsError)", "Lost(Exception)", "is caught as HustingsError"),
    (
        "_blocking_leadership.py",
        "def sleep(",
        "async def sleep(",
        "sleep no longer is a plain function",
    ),
    ("testing.py", "advance(self, seconds", "advance(self, by", "takes seconds by keyword"),
    ("testing.py", "grant(self, fence", "grant(self, *, fence", "takes fence at position 1"),
    ("testing.py", "wait: bool = True", "wait: bool = False", "defaults wait to True"),
    ("index.ts", "export { Hustings", "export type { Hustings", "no longer exists at run time"),
    ("errors.ts", '"REFUSED" | ', "", 'code no longer can be "REFUSED"'),
    ("leadership.ts", "readonly node:", "readonly node?:", "node no longer is always present"),
    ("leadership.ts", "(ms: number)", "(ms: bigint)", "accepts number for argument 1"),
    ("work.ts", "socket?:", "path?:", "WhileLeaderOptions#socket is gone"),
    ("work.ts", "signal?:", "signal:", "no longer has only optional members"),
    ("work.ts", "Options = {}", "Options", "whileLeader now requires argument 2"),
    ("testing.ts", "async start(", "async open(", "hustings/testing: FakeMember.start is gone"),
]
COMPATIBLE = [
    ("testing.py", "advance(self, seconds: float", "advance(self, seconds: float | str = 1, x=0"),
    ("testing.py", "_held", "_holder"),
    ("testing.ts", "isHeld", "hasHolder"),
    ("leadership.ts", "(ms: number)", "(time: number | Date, exact?: boolean)"),
    ("work.ts", "socket?:", "name?: string; socket?:"),
]


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    for folder in ["python/src", "node/src"]:
        shutil.copytree(CLIENTS / folder, tmp_path / folder)
    shutil.copy(CLIENTS / "node/package.json", tmp_path / "node")
    return tmp_path


def edit(copy: Path, name: str, before: str, after: str) -> None:
    [file] = copy.rglob(name)
    assert before in file.read_text()
    file.write_text(file.read_text().replace(before, after))


def test_breaking_edits_are_named(copy: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for name, before, after, _ in BREAKING:
        edit(copy, name, before, after)

    assert main(CLIENTS, copy) == 1
    printed = capsys.readouterr().err
    for *_, complaint in BREAKING:
        assert complaint in printed


def test_additions_and_private_edits_pass(copy: Path) -> None:
    for name, before, after in COMPATIBLE:
        edit(copy, name, before, after)

    assert main(CLIENTS, copy) == 0
