"""Compiles the release's Rust examples, and the Rust in its manual, against this checkout.

The release's library is replaced by one that re-exports this one, and its reader by this reader.
So its examples keep their sources, their manifests and their dependencies.
"""

import json
import re
import shutil
import subprocess
import tomllib
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from accepted import Check, accepted, upgrade_files

ROOT = Path(__file__).resolve().parents[2]
EVERYTHING = ["--workspace", "--all-features"]
LIBRARY = """//! Re-exports the checkout's library.
pub use checkout::*;

#[cfg(doctest)]
mod guide;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
"""


class Error(NamedTuple):
    file: str
    text: str


def point_at_checkout(tree: Path) -> None:
    text = (tree / "Cargo.toml").read_text()
    # crates/cli/tests/cli/released checks that no feature is gone without an upgrade step.
    current = tomllib.loads((ROOT / "Cargo.toml").read_text())["features"]
    features = [it for it in tomllib.loads(text)["features"] if it in current and it[0] != "_"]

    # The examples remain in the workspace, and the package that compiles the guide's programs.
    others = r'^    "(crates/|benches/|tests/(?!integration)).*\n'
    text = re.sub(others, "", text, flags=re.MULTILINE)
    reader = f"hustings-trace = {{ path = {json.dumps(str(ROOT / 'crates/trace'))} }}"
    text = re.sub(r"^hustings-trace = .*", lambda _: reader, text, flags=re.MULTILINE)
    text += f"""
[dependencies.checkout]
package = "hustings"
path = {json.dumps(str(ROOT))}
features = {json.dumps(features)}
"""
    (tree / "Cargo.toml").write_text(text)
    (tree / "src/lib.rs").write_text(LIBRARY)
    shutil.copy(ROOT / "Cargo.lock", tree)

    # The tests' helpers use hidden modules, which may change in any release.
    guide = tree / "tests/integration/Cargo.toml"
    guide.write_text(re.sub(r"hustings-test-support = .*\n", "", guide.read_text()))


def build(tree: Path) -> dict[str, Path]:
    """Returns each example's program. It takes a step only after the error that calls for it."""
    targets = list(example_targets(tree).values())
    unseen = accepted(Check.RUST_BUILD)

    # An error in a library hides those of its users, so this takes several rounds.
    while True:
        programs, errors = compile_targets(tree, targets)
        if not errors:
            break

        seen = [
            row
            for row in unseen
            if any(it.file == row.program and row.symptom in it.text for it in errors)
        ]
        assert seen, "no upgrade step covers:\n" + "\n".join(it.text for it in errors)
        upgrade_files(seen, tree)
        unseen = [row for row in unseen if row not in seen]

    assert not unseen, unseen[0].is_gone()
    return programs


def rebuild(tree: Path, names: Iterable[str]) -> None:
    """Builds these examples again. The programs of the others stay as they are."""
    targets = example_targets(tree)
    _, errors = compile_targets(tree, [targets[name] for name in names])
    assert not errors, errors[0].text


def example_targets(tree: Path) -> dict[str, str]:
    """Returns cargo's flag for each program in `examples`."""
    metadata = cargo(tree, "metadata", "--no-deps", "--format-version=1")
    assert metadata.returncode == 0, metadata.stderr
    return {
        target["name"]: f"--{target['kind'][0]}={target['name']}"
        for package in json.loads(metadata.stdout)["packages"]
        for target in package["targets"]
        if target["kind"] in (["bin"], ["example"])
        if Path(target["src_path"]).is_relative_to(tree / "examples")
    }


def compile_targets(tree: Path, targets: list[str]) -> tuple[dict[str, Path], list[Error]]:
    done = cargo(tree, "build", *EVERYTHING, "--keep-going", "--message-format=json", *targets)
    records = [json.loads(line) for line in done.stdout.splitlines()]

    messages = [it["message"] for it in records if it["reason"] == "compiler-message"]
    errors = [
        Error(it["spans"][0]["file_name"], it["rendered"])
        for it in messages
        if it["level"] == "error" and it["spans"]
    ]
    assert errors or done.returncode == 0, done.stderr

    built = [it for it in records if it.get("executable")]
    return {it["target"]["name"]: Path(it["executable"]) for it in built}, errors


def cargo(tree: Path, command: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs in the checkout, so that the dependencies are built with its configuration."""
    line = ["cargo", command, "--manifest-path", str(tree / "Cargo.toml"), *arguments]
    return subprocess.run(line, cwd=ROOT, capture_output=True, text=True, check=False)
