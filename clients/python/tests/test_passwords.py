"""Secrets reach neither the member, nor the log, nor spans."""

import json
import subprocess
import sys
import time
from pathlib import Path

import pytest

import hustings
from hustings._secrets import without_passwords
from hustings.testing import FakeMember

CASES = json.loads((Path(__file__).parents[3] / "tests/support/passwords.json").read_bytes())
URL = "postgresql://app:hunter2@db/planner"


@pytest.mark.parametrize("name", [None, *CASES["environments"]])
def test_secrets_are_masked_and_similar_text_is_kept(name, monkeypatch) -> None:
    cases = CASES["environments"].get(name, CASES)
    for variable, value in cases.get("variables", {}).items():
        monkeypatch.setenv(variable, value)

    for text, expected in cases["masked"]:
        assert without_passwords(text) == without_passwords(expected) == expected
    for text in cases["kept"]:
        assert without_passwords(text) == text
    for piece in cases.get("repeated", []):
        # The text just fits, or loses its middle.
        for length in (65_000, 20_000_000):
            masked = without_passwords(f"failed: {piece * (length // len(piece))}.\na://b:secret@c")
            assert masked.startswith("failed: ") and masked.endswith("\na://b:***@c")
        assert len(masked) < 65_000


@pytest.mark.parametrize("label, piece, count, after", CASES["cut"]["texts"])
def test_no_part_of_a_secret_is_left_at_a_cut(label, piece, count, after, monkeypatch) -> None:
    monkeypatch.setenv("API_KEY", CASES["cut"]["variable"])
    filler = "ä, " * 25_000
    secret = label + piece * count + after

    for kept in (len(label) + 3, len(secret) // 2, len(secret) - len(after) - 3):
        before, behind = " " * (8192 - kept), " " * (8192 - len(secret) + kept)
        for text in (f"{before}{secret} {filler}", filler + secret + behind):
            assert not {"Q", "7"} & set(without_passwords(text))


BODY = "a response of many words, " * 200


@pytest.mark.parametrize("count, repeats", [(1, 2000), (2000, 1)], ids=["one", "group"])
def test_an_error_of_megabytes_is_reported_at_once(count, repeats, caplog, monkeypatch) -> None:
    monkeypatch.setenv("API_KEY", "Zq7Xw2Lp9Rt4Vb6N")
    half = BODY * (repeats // 2)
    errors = [ValueError(f"refused: {half} {URL} {half}")]
    errors += [ValueError(BODY) for _ in range(count - 1)]

    def work(lead) -> None:
        raise ExceptionGroup("requests", errors)

    with FakeMember() as member, hustings.blocking.start([hustings.Job("a", work, "1m")]):
        member.grant()
        begin = time.process_time()
        member.advance(60)
        assert time.process_time() - begin < 2
        assert member.failures[0].startswith("a: ValueError: refused: ")

    assert "ValueError: refused: " in caplog.text and "app:h" not in caplog.text
    assert not any(record.exc_info for record in caplog.records)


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
