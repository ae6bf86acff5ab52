"""A failure reaches the member with its causes."""

import asyncio

import pytest

import hustings
from hustings.testing import FakeMember


def wrapped(message: str, **links: BaseException | None) -> Exception:
    error = ValueError(message)
    for name, cause in links.items():
        setattr(error, f"__{name}__", cause)
    return error


def cyclic() -> Exception:
    error = ValueError("db")
    error.__cause__ = wrapped("again", cause=error)
    return error


ROOT = OSError("no table")
CASES = {
    "raised from": (wrapped("db", cause=ROOT), "db: OSError: no table"),
    "raised in a handler": (wrapped("db", context=ROOT), "db: OSError: no table"),
    "raised from None": (wrapped("db", context=ROOT, cause=None), "db"),
    "quoted": (wrapped("db (no table)", cause=ROOT), "db (no table)"),
    "no message": (wrapped("db", cause=TimeoutError()), "db: TimeoutError"),
    "cancelled": (wrapped("late", cause=asyncio.CancelledError()), "late"),
    "with values": (wrapped("db\n[parameters: ('secret',)]", cause=ROOT), "db: OSError: no table"),
    "cyclic": (cyclic(), "db: ValueError: again"),
    "long": (wrapped("é" * 500, cause=ROOT), "é" * 111 + "…: OSError: no table"),
    "long and quoted": (wrapped("x" * 500 + " no table", cause=ROOT), "x" * 231 + "…: no table"),
}


@pytest.mark.parametrize("case", CASES)
def test_a_failure_keeps_its_root_cause(case: str) -> None:
    error, expected = CASES[case]

    def work(lead: object) -> None:
        raise error

    with FakeMember() as member, hustings.blocking.start([hustings.Job("a", work, "1m")]):
        member.grant()
        member.advance(60)
        assert member.failures[0] == f"a: ValueError: {expected}"
