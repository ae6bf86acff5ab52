"""Reads the fence's SQL from the Rust crate, in a checkout or an sdist.

In a wheel, build_backend.py has replaced this module with the value of `STATEMENTS`.
"""

import re
from pathlib import Path

_FOLDER = "src/member/elector/fence"


def _read() -> dict[str, str]:
    folders = (parent / _FOLDER for parent in Path(__file__).resolve().parents)
    folder = next(filter(Path.is_dir, folders), None)
    if folder is None:
        raise ImportError(
            f"this copy of hustings lacks the SQL in {_FOLDER}. Install it from a whole checkout, "
            "or build its wheel with `pip wheel`"
        )

    return {
        file.relative_to(folder).as_posix(): _without_comments(file.read_text("utf-8"))
        for file in sorted(folder.rglob("*.sql"))
    }


def _without_comments(text: str) -> str:
    return re.sub(r"(?m)^ *--.*\n", "", text).strip()


# By the file's path in the folder.
STATEMENTS = _read()
