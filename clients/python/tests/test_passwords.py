"""Secrets reach neither the member, nor the log, nor spans."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

import hustings
from hustings._secrets import without_passwords
from hustings.testing import FakeMember

CASES = json.loads((Path(__file__).parents[3] / "tests/support/passwords.json").read_bytes())
URL = "postgresql://app:hunter2@db/planner"


@pytest.mark.parametrize("name", [None, *CASES["environments"]])
def test_secrets_are_masked_in_linear_time_and_similar_text_is_kept(name, monkeypatch) -> None:
    cases = CASES["environments"].get(name, CASES)
    for variable, value in cases.get("variables", {}).items():
        monkeypatch.setenv(variable, value)

    for text, expected in cases["masked"]:
        assert without_passwords(text) == without_passwords(expected) == expected
    for text in cases["kept"]:
        assert without_passwords(text) == text
    for piece in cases.get("repeated", []):
        assert without_passwords(piece * 20_000 + "\na://b:secret@c").endswith("\na://b:***@c")


@pytest.mark.skipif(sys.platform == "win32", reason="its variables are UTF-16")
def test_a_variable_need_not_be_utf_8(monkeypatch) -> None:
    value = "Zq7Xw2Lp\udcff9Rt4Vb6N"
    monkeypatch.setenv("API_KEY", value)
    assert without_passwords(f"{value} {value!r} \ud800") == "*** '***' \ud800"


def test_a_variable_that_the_work_has_set_is_masked_everywhere(recorded, caplog, monkeypatch):
    secret = "Zq7Xw2Lp9Rt4Vb6N"

    def work(lead) -> None:
        monkeypatch.setenv("DB_PASSWORD", secret)
        with lead.span("dump"):
            raise subprocess.CalledProcessError(1, ["mysqldump", f"-p{secret}"])

    with FakeMember() as member, hustings.blocking.start([hustings.Job("a", work, "1m")]):
        member.grant()
        member.advance(60)
        failure = member.failures[0]

    for text in (failure, caplog.text, "".join(span.to_json() for span in recorded())):
        assert "'-p***'" in text and secret not in text
    assert not any(record.exc_info for record in caplog.records)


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
