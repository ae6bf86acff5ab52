"""Maturin's build backend, which also puts the fence's SQL into each wheel.

Maturin packs no file from outside this folder, and Git for Windows checks out no symbolic link.
To complete a wheel of `maturin build`, run `python build_backend.py WHEEL...`.
"""

from __future__ import annotations

import base64
import hashlib
import importlib
import os
import re
import runpy
import sys
from pathlib import Path
from typing import Any
from zipfile import ZipFile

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
    module = f"STATEMENTS: dict[str, str] = {statements!r}\n".encode()
    digest = base64.urlsafe_b64encode(hashlib.sha256(module).digest()).rstrip(b"=").decode()
    record = f"{MODULE},sha256={digest},{len(module)}"

    with ZipFile(wheel) as archive:
        files = [(entry, archive.read(entry)) for entry in archive.infolist()]

    with ZipFile(wheel, "w") as archive:
        for entry, content in files:
            if entry.filename == MODULE:
                content = module
            elif entry.filename.endswith(".dist-info/RECORD"):
                content = re.sub(f"(?m)^{re.escape(MODULE)},.*", record, content.decode()).encode()
            archive.writestr(entry, content)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit("usage: build_backend.py WHEEL...")
    for path in sys.argv[1:]:
        embed_statements(Path(path))
