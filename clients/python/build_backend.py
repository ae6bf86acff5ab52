"""Maturin's build backend, which also puts the fence's SQL into each wheel.

Maturin packs no file from outside this folder, and Git for Windows checks out no symbolic link.
To complete a wheel of `maturin build`, install `wheel` and run
`python build_backend.py WHEEL...`.
"""

import importlib
import os
import runpy
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

MODULE = "hustings/_fence/statements.py"


def __getattr__(hook: str) -> Any:
    """The other hooks are maturin's. An sdist and an editable install have the crate's files."""
    os.environ.setdefault("MATURIN_NO_MISSING_BUILD_BACKEND_WARNING", "1")
    return getattr(importlib.import_module("maturin"), hook)


def build_wheel(wheel_directory: str, *arguments: Any, **options: Any) -> str:
    name: str = __getattr__("build_wheel")(wheel_directory, *arguments, **options)
    embed_statements(Path(wheel_directory, name))
    return name


def embed_statements(wheel: Path) -> None:
    """Replaces the module that reads the SQL with one that holds it."""
    statements = runpy.run_path(str(Path(__file__).parent / "src" / MODULE))["STATEMENTS"]

    def run_wheel(*arguments: str | Path) -> None:
        subprocess.run([sys.executable, "-m", "wheel", *map(str, arguments)], check=True)

    with TemporaryDirectory() as scratch:
        run_wheel("unpack", "--dest", scratch, wheel)
        (tree,) = Path(scratch).iterdir()
        (tree / MODULE).write_text(f"STATEMENTS: dict[str, str] = {statements!r}\n", "utf-8")
        run_wheel("pack", "--dest-dir", wheel.parent, tree)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit("usage: build_backend.py WHEEL...")
    for path in sys.argv[1:]:
        embed_statements(Path(path))
