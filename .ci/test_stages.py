"""The selection of `.ci/full`, in a small repository, and the paths of the real table."""

import subprocess
import sys
from pathlib import Path

import pytest
from stages import TABLE, git, parse

ROOT = Path(__file__).resolve().parent.parent
STAGES = """
groups = {library = ["src/", "!src/bin/"]}
core = {minutes = 1, paths = ["@library"], programs = [], run = "source src/lib; true"}
cli = {minutes = 1, paths = ["src/"], programs = [], run = "true", uses_last_commit = true}
all = {minutes = 1, paths = ["*", "docs/"], programs = [], run = "true"}
"""


@pytest.fixture(autouse=True)
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("STAGE_RECORDS", ".git/records")
    git("init", "--quiet")

    write(TABLE, STAGES)
    write(".ci/provide", "provide() { :; }")
    write("src/lib", "")
    commit()


def write(path: str, text: str) -> None:
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text)


def commit() -> None:
    git("add", "--all")
    git("-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "test")


def full(*arguments: str, status: int = 0) -> list[str]:
    """Returns the names of the stages that ran."""
    command = [sys.executable, str(ROOT / ".ci/stages.py"), *arguments]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == status and "Traceback" not in result.stderr, result
    return [line[4:].split(":")[0] for line in result.stdout.splitlines() if line[:3] == "==>"]


@pytest.mark.parametrize(
    ("path", "affected"),
    [
        ("docs/page", ["all"]),
        ("src/bin/main", ["cli", "all"]),
        ("src/lib", ["core", "cli", "all"]),
        ("unlisted", ["core", "cli", "all"]),
    ],
)
def test_an_uncommitted_change_selects_its_stages(path: str, affected: list[str]) -> None:
    full()
    write(path, "# changed")
    assert full() == affected
    assert full("--since", "HEAD", "--again") == affected


def test_a_moved_file_selects_the_stages_that_lost_it() -> None:
    write("src/bin/main", "text")
    commit()
    Path("src/bin").rename("docs")
    assert full("--since", "HEAD") == ["cli", "all"]


def test_parts_add_up_to_a_whole_run() -> None:
    assert full("--list") == []
    assert full("--only", "cli") == ["cli"]
    assert full() == ["core", "all"]
    assert full() == []


def test_a_failed_stage_stops_no_other_and_stays_outstanding() -> None:
    write("src/lib", "false")
    assert full(status=1) == ["core", "cli", "all"]
    assert full(status=1) == ["core"]


def test_a_pass_does_not_count_if_the_inputs_changed_during_it() -> None:
    write("src/lib", "touch src/new")
    full("--only", "core")
    Path("src/new").unlink()
    assert full("--only", "core") == ["core"]


def test_a_commit_repeats_only_the_stages_that_use_it() -> None:
    write("src/lib", "# changed")
    full()
    commit()
    assert full() == ["cli"]


def test_a_new_command_repeats_a_stage_and_a_new_time_does_not() -> None:
    full()
    write(TABLE, STAGES.replace("minutes = 1", "minutes = 2").replace("; true", ""))
    assert full() == ["core"]


@pytest.mark.parametrize("option", ["--only", "--since"])
def test_an_unknown_name_is_refused(option: str) -> None:
    assert full(option, "unknown", status=1) == []


def test_each_path_of_the_real_table_exists() -> None:
    stages = parse((ROOT / TABLE).read_text()).values()
    prefixes = {path.strip("!/") for stage in stages for path in stage.paths} - {"*"}
    assert [prefix for prefix in prefixes if not any(ROOT.glob(f"{prefix}*"))] == []
