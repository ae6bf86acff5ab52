"""The release's conformance suite: its packages on this member, and these packages on its member.

That suite uses no later feature, so it fits both.
"""

import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from accepted import RETIRED_TESTS, Check, accepted, upgrade_files

ROOT = Path(__file__).resolve().parents[2]
RELEASED_TREE = Path(os.environ["RELEASED_TREE"])


def test_the_released_packages_work_on_this_member(tmp_path):
    suite = copy_suite(tmp_path, RELEASED_TREE)
    # The scripted tests start no member, and those of the fault judge run a broken client.
    chosen = ["--ignore=test_scripted.py", "-k", "not the_judge_catches"]
    check_suite(Check.OLD_PACKAGES, suite, os.environ["HUSTINGS_PROGRAM"], chosen)


def test_these_packages_work_on_the_released_member(tmp_path):
    suite = copy_suite(tmp_path, ROOT)
    member = Path(os.environ["HUSTINGS_RELEASED"], "hustings")
    # The member's tests use no package.
    chosen = ["--ignore=test_member.py", "-k", " and ".join(f"not {it}" for it in RETIRED_TESTS)]
    check_suite(Check.OLD_MEMBER, suite, member, chosen)


def copy_suite(folder, packages):
    """Returns a copy of the released suite, beside the packages of that tree."""
    suite = shutil.copytree(RELEASED_TREE / "clients/conformance", folder / "clients/conformance")
    for name in ("docs", "examples", "tests"):
        (folder / name).symlink_to(RELEASED_TREE / name)
    for name in ("clients/node", "clients/python"):
        (folder / name).symlink_to(packages / name)
    return suite


def check_suite(check, suite, member, chosen):
    rows = accepted(check)
    with ThreadPoolExecutor() as pool:
        unchanged = list(pool.map(lambda row: run_suite(suite, member, row.program), rows))
    for row, done in zip(rows, unchanged, strict=False):
        assert done.returncode == 1 and row.symptom in done.stdout, (
            f"{row.is_gone()}\n{done.stdout}"
        )

    upgrade_files(rows, suite)
    # The tests mostly wait, so there are more workers than cores.
    done = run_suite(suite, member, "--numprocesses=12", "--dist=worksteal", *chosen)
    assert done.returncode == 0, done.stdout


def run_suite(suite, member, *arguments):
    return subprocess.run(
        [sys.executable, "-B", "-m", "pytest", "--quiet", "--tb=short", *arguments],
        cwd=suite,
        env={**os.environ, "HUSTINGS_PROGRAM": str(member), "PYTHONPATH": ""},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
