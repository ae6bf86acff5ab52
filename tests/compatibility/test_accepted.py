"""Each accepted difference has its upgrade step in the changelog."""

from pathlib import Path

import pytest
from accepted import ACCEPTED, GUIDE, Edit, upgrade_steps

CHANGELOG = Path(__file__).resolve().parents[2] / "CHANGELOG.md"


def test_the_changelog_has_each_step():
    changelog = CHANGELOG.read_text()
    assert GUIDE in changelog.splitlines()

    missing = {it.heading for it in ACCEPTED} - upgrade_steps(changelog)
    assert not missing, f"CHANGELOG.md needs `##### {min(missing)}` under `{GUIDE}`"


def test_only_a_heading_of_the_upgrade_guide_is_a_step():
    groups = ["#### For operators", "##### Step", "Text", "#### For Rust", "##### Other step"]
    lines = ["## 2", "##### Before", GUIDE, *groups, "### Fixes", "##### After"]
    assert upgrade_steps("\n".join(lines)) == {"Step", "Other step"}
    assert upgrade_steps("## 2\n##### Without a guide\n") == set()


def test_a_step_that_changes_nothing_is_an_error():
    assert Edit("a.rs", "new", "volatile").apply("Layer::new") == "Layer::volatile"
    with pytest.raises(LookupError):
        Edit("a.rs", "new", "volatile").apply("Layer::after")
