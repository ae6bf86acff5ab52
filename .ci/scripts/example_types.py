"""Checks the types in the manual's examples: Python with mypy, JavaScript and TypeScript with tsc.

Usage: example_types.py python|node SCRATCH_FOLDER [ARGUMENT_OF_THE_CHECKER...]

Each code block becomes a file that is named after its page, and keeps its line numbers.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGES = ("README.md", "clients/*/README.md", "docs/**/*.md", "examples/**/README.md")
CODE_BLOCK = re.compile(r"^( *)```(\w+)[^\n]*\n(.*?)^ *```", re.DOTALL | re.MULTILINE)
PYTHON = {"python": "py", "py": "py"}
NODE = {"js": "mjs", "javascript": "mjs", "ts": "mts", "typescript": "mts"}
# clients/orms has the packages that these examples import, and checks their types.
ORM_RECIPE = "// orm-"
STUBS = ROOT / "tests/compatibility/manuals/stubs"

# The page on fences imports `models` for SQLAlchemy, and also for Django, which has no types.
MODELS = """from typing import Any, ClassVar
import sqlalchemy_models
from sqlalchemy_models import Session as Session
class Order(sqlalchemy_models.Order):
    objects: ClassVar[Any]
"""
MYPY_INI = """[mypy]
check_untyped_defs = True
follow_imports = silent
[mypy-django.*]
ignore_missing_imports = True
"""
TSC_FLAGS = "--strict --allowJs --checkJs --noEmit --skipLibCheck --module nodenext --target es2025"


def check_python(folder: Path, arguments: list[str]) -> int:
    examples = write_examples(folder, PYTHON)

    # An example imports another by the file name in its first line.
    for example in examples:
        if name := re.match(r"\s*# (\w+\.py)", example.read_text()):
            (folder / name[1]).write_text(example.read_text())
    (folder / "models.py").write_text(MODELS)
    (folder / "mypy.ini").write_text(MYPY_INI)

    env = {**os.environ, "MYPYPATH": f"{ROOT}/clients/python/src{os.pathsep}{STUBS}"}
    command = [sys.executable, "-m", "mypy", *arguments, *(it.name for it in examples)]
    return subprocess.run(command, cwd=folder, env=env, check=False).returncode


def check_node(folder: Path, arguments: list[str]) -> int:
    examples = write_examples(folder, NODE)
    examples.append((ROOT / "examples/children/children.mjs").copy_into(folder))

    # The examples see the declarations that a user installs. They are built apart from `dist`,
    # which the package's tests may be writing.
    package = ROOT / "clients/node"
    installed = folder / "node_modules/hustings"
    installed.mkdir(parents=True)
    (installed / "package.json").write_text((package / "package.json").read_text())
    for dependency in (package / "node_modules").iterdir():
        (installed.parent / dependency.name).symlink_to(dependency)

    tsc = str(package / "node_modules/.bin/tsc")
    build = [tsc, "--noCheck", "--emitDeclarationOnly", "--outDir", str(installed / "dist")]
    subprocess.run(build, cwd=package, check=True)

    command = [
        tsc,
        *TSC_FLAGS.split(),
        "--types",
        "node",
        *arguments,
        *(it.name for it in examples),
    ]
    return subprocess.run(command, cwd=folder, check=False).returncode


def write_examples(folder: Path, extensions: dict[str, str]) -> list[Path]:
    examples = []
    for page in sorted(page for pattern in PAGES for page in ROOT.glob(pattern)):
        text = page.read_text()
        name = re.sub(r"\W", "_", str(page.relative_to(ROOT)))

        for block in CODE_BLOCK.finditer(text):
            indent, language, code = block.groups()
            if language not in extensions or code.startswith(ORM_RECIPE):
                continue

            line = text.count("\n", 0, block.start(3))
            example = folder / f"{name}_{line}.{extensions[language]}"
            example.write_text("\n" * line + re.sub(f"(?m)^{indent}", "", code))
            examples.append(example)

    if not examples:
        sys.exit(f"the manual has no code block in any of {list(extensions)}")
    return examples


if __name__ == "__main__":
    language, scratch, *arguments = sys.argv[1:]
    check = {"python": check_python, "node": check_node}[language]
    sys.exit(check(Path(scratch).resolve(), arguments))
