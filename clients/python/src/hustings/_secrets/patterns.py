"""Masks what looks like a secret. `src/raft/types/passwords.rs` explains the rules."""

import re
from collections.abc import Iterator
from typing import Literal

from .pem import MASK, without_keys

# The meaning of the text that follows a colon.
# - "password": a password, if any `@` follows.
# - "database": a port and a database, or a password if an `@` comes before the query.
# - "unknown": a password only if `@host:port` comes before the query.
_AfterColon = Literal["password", "database", "unknown"]

_WORD = re.compile(r"[^ \t\n\f\r]+")
# A pattern for the quotes between two strings of compact JSON or of a list. A URL ends there.
_STRING_GAP = '","|":"|\',\''
# Punctuation at the end of a word, which belongs to the text around a URL.
_CLOSERS = "'\"`)]}>,.:;\\…"
# A parameter is masked if its name ends in one of these, in any case.
_SECRET_NAMES = "password|passwd|pwd|key|token|secret|sig|signature"
_ANY_CASE = re.ASCII | re.IGNORECASE
# Without a closing quote, the value ends with its line.
_QUOTED_PASSWORD = re.compile(r"""(password=)\\?(['"])(?:\\.|(?!\2).)*\2?""", _ANY_CASE)
# The end of a word that announces a secret, or the path that `requests` quotes.
_LABEL = re.compile(r"(?<![a-z])(?:bearer +|url: +/)", _ANY_CASE)
_PARAMETER = re.compile(rf"([?&;])[\w.-]*(?:{_SECRET_NAMES})=|password=", _ANY_CASE)
_HTTP_URL = re.compile(rf"(https?://)(?=((?:(?![/?#]|://|{_STRING_GAP}).)*))", _ANY_CASE)
# For each character that can begin a parameter, and for other values, the places where one ends.
_VALUE_ENDS = {
    start: re.compile(rf"(?P<separator>{_STRING_GAP}{separator})|[ \t\n\f\r]|\Z")
    for start, separator in [(None, ""), ("?", "|&"), ("&", "|&"), (";", "|;")]
}
# The places where a password may end: a string gap, another URL, a query, or an `@` and its host.
_LANDMARK = re.compile(
    rf"(?P<gap>{_STRING_GAP})|://|\?[\w.-]+=|@(?!sha256:|sha512:)(?=(?P<host>[\w.:\[\]%-]*))",
    re.ASCII,
)


def mask_patterns(text: str) -> str:
    """Replaces each match with `***`, in linear time."""
    text = _mask_after_labels(_QUOTED_PASSWORD.sub(rf"\1{MASK}", without_keys(text)))
    return _WORD.sub(lambda word: _mask_http_urls(_mask_userinfo(_mask_parameters(word[0]))), text)


def _mask_after_labels(text: str) -> str:
    """A masked word can itself be a label, as in `Bearer Bearer TOKEN`."""
    parts = []
    copied = 0

    for label in _LABEL.finditer(text):
        end = _value_end(text, label.end())
        parts += [text[copied : label.end()], MASK if end > label.end() else ""]
        copied = end

    return "".join(parts) + text[copied:]


def _mask_parameters(word: str) -> str:
    parts = []
    copied = 0

    while name := _PARAMETER.search(word, copied):
        end = _value_end(word, name.end(), name[1])
        parts += [word[copied : name.end()], MASK if end > name.end() else ""]
        copied = end

    return "".join(parts) + word[copied:]


def _mask_http_urls(word: str) -> str:
    """A webhook's secret is its path, a signed URL's is its query, and a token may be the user."""
    parts = []
    copied = 0

    while url := _HTTP_URL.search(word, copied):
        parts.append(word[copied : url.end()])
        copied, origin_end = url.span(2)
        if (at := word.rfind("@", copied, origin_end)) >= 0:
            parts.append(MASK)
            copied = at

        # Without a path, the search goes on here: this may be a list of origins.
        has_path = word.startswith(("/", "?", "#"), origin_end)
        if has_path and (end := _value_end(word, origin_end + 1)) > origin_end + 1:
            parts += [word[copied:origin_end], "/", MASK]
            copied = end

    return "".join(parts) + word[copied:]


def _value_end(text: str, start: int, parameter_start: str | None = None) -> int:
    """A value ends at its separator, at a string gap, or before the word's last punctuation."""
    found = _VALUE_ENDS[parameter_start].search(text, start)
    assert found is not None
    if found["separator"]:
        return found.start()
    return start + len(text[start : found.start()].rstrip(_CLOSERS))


def _mask_userinfo(word: str) -> str:
    parts = []
    copied = 0

    for start, end in find_passwords(word):
        parts += [word[copied:start], MASK]
        copied = end

    return "".join(parts) + word[copied:]


def find_passwords(word: str) -> Iterator[tuple[int, int]]:
    """Yields the start and the end of each password in `user:password@host`."""
    read = 0
    scheme = None

    while (colon := word.find(":", read)) >= 0:
        before, start = word[read:colon], colon + 1
        if word.startswith("//", start):
            scheme, read = re.split(r"[^A-Za-z0-9_.+-]", before)[-1], start + 2
            continue

        # A port and the character after it decide.
        meaning = _classify(scheme, before, word[start : start + 6])
        end, read = _find_password(word, start, meaning) if meaning else (start, start)
        scheme = None
        if end > start:
            yield start, end


def _classify(scheme: str | None, before: str, after: str) -> _AfterColon | None:
    """Judges a colon by the text around it. Returns None if no password can follow."""
    # A key in JSON, a time, or an IP address and its port.
    is_numeric = re.search(r"(?<![A-Za-z0-9])[0-9]+$", before) and re.match(r"[0-9]", after)
    if before.endswith(('"', "'")) or (is_numeric and not scheme):
        return None

    if scheme is None or re.search(r'[/?#\[;,"]', before):
        return "unknown"
    if not (port := re.match(r"[0-9]{1,5}([/?,;])", after)):
        return "password"
    is_database = port[1] == "/" and re.search("sql|postgres|redis|amqp|mongo", scheme)
    return "database" if is_database else "unknown"


def _find_password(word: str, start: int, meaning: _AfterColon) -> tuple[int, int]:
    """Returns the end of the password at `start`, or `start`, and the end of what was read."""
    end = start
    for found in _LANDMARK.finditer(word, start):
        if found["host"] is None:
            if found["gap"] or end > start or meaning != "password":
                return end, found.start()
            continue

        host = found["host"].rstrip(".:]")
        has_port = re.search(r":[0-9]{1,5}$", host)
        if not has_port and meaning == "unknown":
            continue

        # The password ends at the last `@`, unless a distinct host shows that a path has begun.
        end = found.start()
        host_end = found.end() + len(host)
        if (has_port or "." in host) and word.startswith(("/", ","), host_end):
            return end, host_end
    return end, len(word)
