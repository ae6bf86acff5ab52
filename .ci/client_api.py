"""Fails if the Python or the Node package breaks the public API of an earlier one.

Usage: client_api.py OLD_CLIENTS NEW_CLIENTS

An API maps each public name to facts about it. A later API keeps every fact, except that it may
drop, and never add, a fact that starts with "requires". Types are compared as text, so a parameter
can gain an alternative, and any other change of a type is refused.
"""

from __future__ import annotations

import ast
import importlib
import inspect
import json
import pkgutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

Api = dict[str, list[str]]

PACKAGE = "hustings"
DESCRIBE_NODE = Path(__file__).resolve().parent.parent / "clients/node/test/describe-api.mjs"


def main(old: Path, new: Path) -> int:
    found = breaks(python_api(old), python_api(new)) + breaks(node_api(old), node_api(new))
    if found:
        remedy = "These changes break released programs. Keep the old form, and deprecate it:"
        print(remedy, *found, sep="\n  ", file=sys.stderr)
    return 1 if found else 0


def breaks(old: Api, new: Api) -> list[str]:
    assert old, "the released package has no public names"
    found = []
    for name, facts in old.items():
        if name not in new:
            found.append(f"{name} is gone")
            continue

        lost = [fact for fact in facts if fact not in new[name]]
        added = [fact for fact in new[name] if fact not in facts]
        found += [f"{name} no longer {fact}" for fact in lost if not fact.startswith("requires")]
        found += [f"{name} now {fact}" for fact in added if fact.startswith("requires")]
    return found


def node_api(clients: Path) -> Api:
    api: Api = json.loads(subprocess.check_output(["node", DESCRIBE_NODE, clients / "node"]))
    return api


def python_api(clients: Path) -> Api:
    # One process cannot import two versions of a package.
    with ProcessPoolExecutor(1) as process:
        return process.submit(describe_package, clients / "python/src").result()


def describe_package(source: Path) -> Api:
    sys.path.insert(0, str(source))
    modules = [importlib.import_module(PACKAGE)]
    for found in pkgutil.iter_modules([str(source / PACKAGE)]):
        if not found.name.startswith("_"):
            modules.append(importlib.import_module(f"{PACKAGE}.{found.name}"))

    api: Api = {}
    for module in modules:
        for name in module.__all__:
            path, value = f"{module.__name__}.{name}", getattr(module, name)
            api[path] = list(facts_of(value))
            if inspect.isclass(value):
                api.update({f"{path}.{member}": facts for member, facts in members_of(value)})
    return api


def members_of(cls: type) -> Iterator[tuple[str, list[str]]]:
    # Base classes come first, so that an override replaces what it overrides.
    for base in reversed(cls.__mro__):
        if not base.__module__.startswith(PACKAGE):
            continue

        for name, value in vars(base).items():
            is_special_method = name.startswith("__") and inspect.isfunction(value)
            if is_special_method or not name.startswith("_"):
                yield name, list(facts_of(getattr(base, name)))

        # The attributes of instances exist only in the source.
        for node in ast.walk(ast.parse(inspect.getsource(base))):
            if not isinstance(node, ast.Attribute) or not isinstance(node.ctx, ast.Store):
                continue
            if ast.unparse(node.value) == "self" and not node.attr.startswith("_"):
                yield node.attr, []


def facts_of(value: object) -> Iterator[str]:
    if inspect.isclass(value):
        is_error = issubclass(value, BaseException)
        yield from (f"is caught as {base.__name__}" for base in value.__mro__[1:] if is_error)
    elif isinstance(value, property) and value.fget:
        yield f"has the type {inspect.signature(value.fget).return_annotation}"
    elif callable(value):
        yield from facts_of_function(value)


def facts_of_function(function: Callable[..., object]) -> Iterator[str]:
    signature = inspect.signature(function)
    yield "is async" if inspect.iscoroutinefunction(function) else "is a plain function"
    yield f"returns {signature.return_annotation}"

    for position, (name, parameter) in enumerate(signature.parameters.items()):
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            yield f"takes {parameter.kind.description} arguments"
            continue

        if parameter.kind != parameter.KEYWORD_ONLY:
            yield f"takes {name} at position {position}"
        if parameter.kind != parameter.POSITIONAL_ONLY:
            yield f"takes {name} by keyword"
        if parameter.default is parameter.empty:
            yield f"requires {name}"
        else:
            yield f"defaults {name} to {parameter.default!r}"
        if parameter.annotation is not parameter.empty:
            for alternative in str(parameter.annotation).split(" | "):
                yield f"accepts {alternative} for {name}"


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    sys.exit(main(Path(sys.argv[1]), Path(sys.argv[2])))
