"""The passwords of URLs reach neither the member, nor the log, nor spans."""

import json
from pathlib import Path

import pytest

import hustings
from hustings._passwords import without_passwords
from hustings.testing import FakeMember

CASES = json.loads((Path(__file__).parents[3] / "tests/support/passwords.json").read_bytes())
URL = "postgresql://app:hunter2@db/planner"


def test_passwords_are_masked_and_similar_text_is_kept() -> None:
    for text, expected in CASES["masked"]:
        assert without_passwords(text) == without_passwords(expected) == expected
    for text in CASES["kept"]:
        assert without_passwords(text) == text


def test_long_words_take_linear_time() -> None:
    for piece in CASES["repeated"]:
        assert without_passwords(piece * 20_000 + "\na://b:secret@c").endswith("\na://b:***@c")


# With the padding, the cut for the member falls within the password.
@pytest.mark.parametrize("padding", [0, 155])
def test_a_failure_is_masked_and_the_error_is_unchanged(padding, recorded, caplog) -> None:
    error = ValueError("x" * padding + f" {URL}")

    def work(lead) -> None:
        with lead.span("dump"):
            raise error from OSError(f"no route to {URL}")

    with FakeMember() as member, hustings.blocking.start([hustings.Job("a", work, "1m")]):
        member.grant()
        member.advance(60)
        failure = member.failures[0]

    spans = "".join(span.to_json() for span in recorded())
    for text in (failure, caplog.text, spans):
        assert "app:***@db" in text and "app:h" not in text
    assert "Traceback" in caplog.text and "exception.stacktrace" in spans
    assert not any(record.exc_info for record in caplog.records)
    assert URL in str(error)


@pytest.mark.parametrize("cause, is_kept", [("the server is down", True), (URL, False)])
def test_a_record_loses_its_exception_only_for_a_message(cause, is_kept, caplog) -> None:
    def connect(url: str) -> None:
        raise ConnectionError("no database") from OSError(cause)

    def work(lead) -> None:
        connect("postgresql://app:hunter2@db/planner")

    with FakeMember() as member, hustings.blocking.start([hustings.Job("a", work, "1m")]):
        member.grant()
        member.advance(60)

    assert any(record.exc_info for record in caplog.records) == is_kept
    assert "Traceback" in caplog.text and "app:h" not in caplog.text
