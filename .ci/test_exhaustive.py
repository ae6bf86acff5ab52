"""Small crates in rustdoc's JSON, and the types that the API check refuses in them."""

from __future__ import annotations

import itertools
import json
from pathlib import Path

import pytest
from exhaustive import Json, main, new_exhaustive_types

HIDDEN = {"other": "#[doc(hidden)]"}
IDS = itertools.count()
INDEX: Json = {}


def item(name: str | None, inner: Json, *attrs: object, visibility: str = "public") -> int:
    id = next(IDS)
    INDEX[str(id)] = {
        "id": id,
        "name": name,
        "inner": inner,
        "attrs": attrs,
        "visibility": visibility,
    }
    return id


def enum(name: str, *attrs: object, visibility: str = "public") -> int:
    return item(name, {"enum": {}}, *attrs, visibility=visibility)


def fields(*visibilities: str) -> list[int]:
    return [item("field", {"struct_field": {}}, visibility=each) for each in visibilities]


def struct(kind: object, *attrs: object) -> int:
    return item("New", {"struct": {"kind": kind}}, *attrs)


def module(items: list[int], *attrs: object, visibility: str = "public") -> int:
    return item("m", {"module": {"items": items}}, *attrs, visibility=visibility)


def use(name: str, target: int) -> int:
    return item(None, {"use": {"name": name, "id": target, "is_glob": name == "*"}})


def crate(*items: int) -> Json:
    return {"root": item("c", {"module": {"items": items}}), "index": INDEX}


def refused(*added: int) -> list[str]:
    return new_exhaustive_types(crate(enum("Old")), crate(enum("Old"), *added))


@pytest.mark.parametrize(
    "added",
    [
        enum("New"),
        struct("unit"),
        struct({"tuple": fields("public")}),
        struct({"plain": {"fields": fields("public", "public")}}),
        use("New", enum("Inner")),
        use("*", module([enum("New")], visibility="crate")),
    ],
)
def test_a_new_exhaustive_type_is_refused(added: int) -> None:
    assert refused(added) == ["c::New"]


@pytest.mark.parametrize(
    "added",
    [
        enum("New", "non_exhaustive"),
        enum("New", visibility="crate"),
        struct({"plain": {"fields": fields("public")}}, "non_exhaustive"),
        struct({"plain": {"fields": fields("public", "crate")}}),
        struct({"tuple": fields("crate")}),
        module([enum("New")], visibility="crate"),
        module([enum("New")], HIDDEN),
        use("Foreign", -1),
    ],
)
def test_an_extensible_or_unexported_type_passes(added: int) -> None:
    assert refused(added) == []


def test_a_released_name_in_another_module_is_new() -> None:
    assert refused(module([enum("Old")])) == ["c::m::Old"]


def test_a_moved_or_renamed_type_is_not_new() -> None:
    old, renamed = crate(enum("Old")), enum("New")
    alias = item("Old", {"type_alias": {"type": {"resolved_path": {"id": renamed}}}}, HIDDEN)
    assert new_exhaustive_types(old, crate(renamed, alias)) == []
    assert new_exhaustive_types(old, crate(module([renamed]), use("Old", renamed))) == []


def test_json_without_a_released_type_is_an_error() -> None:
    with pytest.raises(ValueError, match="no type of the release"):
        new_exhaustive_types(crate(), crate())


def test_the_exit_status_is_the_verdict(tmp_path: Path) -> None:
    old, new = tmp_path / "old.json", tmp_path / "new.json"
    old.write_text(json.dumps(crate(enum("Old"))))
    new.write_text(json.dumps(crate(enum("Old"), enum("New"))))
    assert (main(str(old), str(old)), main(str(old), str(new))) == (0, 1)
