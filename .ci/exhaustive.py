"""Fails if the API has a new exhaustive type: exhaustive.py OLD.json NEW.json

Adding a variant or a field to such a type would break its users. Both files are rustdoc's JSON,
with private and hidden items.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]


def main(old_file: str, new_file: str) -> int:
    old, new = (json.loads(Path(file).read_text()) for file in (old_file, new_file))
    refused = new_exhaustive_types(old, new)
    for path in refused:
        print(f"{path} is new and exhaustive: mark it #[non_exhaustive]", file=sys.stderr)
    return 1 if refused else 0


def new_exhaustive_types(old: Json, new: Json) -> list[str]:
    """One path for each such type. A type that kept any released path, or an alias, is not new."""
    released = {path for path, _ in public_types(old, hidden=True)}
    kept = {item["id"] for path, item in public_types(new, hidden=True) if path in released}
    if not kept:
        raise ValueError("found no type of the release: has rustdoc's JSON format changed?")
    refused = {
        item["id"]: path
        for path, item in public_types(new, hidden=False)
        if item["id"] not in kept and is_exhaustive(new, item)
    }
    return sorted(refused.values())


def public_types(crate: Json, *, hidden: bool) -> Iterator[tuple[str, Json]]:
    """Each path by which another crate can name a struct or an enum, with that type."""

    def follow(target: object, path: str, parents: list[Json]) -> Iterator[tuple[str, Json]]:
        # The index lacks the items of other crates.
        item = crate["index"].get(str(target))
        if item is None or item in parents or (is_hidden(item) and not hidden):
            return
        inner = item["inner"]
        if "struct" in inner or "enum" in inner:
            yield path, item
        elif "type_alias" in inner:
            aliased = inner["type_alias"]["type"].get("resolved_path", {})
            yield from follow(aliased.get("id"), path, parents)
        elif "use" in inner:
            yield from follow(inner["use"]["id"], path, parents)
        elif "module" in inner:
            for child in (crate["index"][str(id)] for id in inner["module"]["items"]):
                if child["visibility"] == "public":
                    yield from follow(child["id"], path + segment(child), [*parents, item])

    return follow(crate["root"], crate["index"][str(crate["root"])]["name"], [])


def segment(item: Json) -> str:
    use = item["inner"].get("use")
    if use is None:
        return f"::{item['name']}"
    return "" if use["is_glob"] else f"::{use['name']}"


def is_hidden(item: Json) -> bool:
    return {"other": "#[doc(hidden)]"} in item["attrs"]


def is_exhaustive(crate: Json, item: Json) -> bool:
    if "non_exhaustive" in item["attrs"]:
        return False
    if "enum" in item["inner"]:
        return True
    kind = item["inner"]["struct"]["kind"]
    if kind == "unit":
        return True
    fields = kind["tuple"] if "tuple" in kind else kind["plain"]["fields"]
    return all(crate["index"][str(field)]["visibility"] == "public" for field in fields)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
