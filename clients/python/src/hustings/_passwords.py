"""Masks the passwords and API keys of URLs. `src/raft/types/passwords.rs` explains the rules."""

from __future__ import annotations

import re
from typing import Literal

# The meaning of the text that follows a colon.
# - "password": a password, if any `@` follows.
# - "database": a port and a database, or a password if an `@` comes before the query.
# - "unknown": a password only if `@host:port` comes before the query.
_AfterColon = Literal["password", "database", "unknown"]

_MASK = "***"
_WORD = re.compile(r"[^ \t\n\f\r]+")
# A pattern for the quotes between two strings of compact JSON or of a list. A URL ends there.
_STRING_GAP = '","|":"|\',\''
# Punctuation at the end of a word, which belongs to the text around a URL.
_CLOSERS = "'\"`)]}>,.:;\\…"
# A parameter is masked if its name ends in one of these, in any case.
_SECRET_NAMES = "password|passwd|pwd|key|token|secret"
_PARAMETER = re.compile(
    rf"((?:(;)|[?&])[\w.-]*(?:{_SECRET_NAMES})=)((?:(?!{_STRING_GAP}|(?(2);|&)).)*)",
    re.ASCII | re.IGNORECASE,
)
# The places where a password may end: a string gap, another URL, a query, or an `@` and its host.
_LANDMARK = re.compile(
    rf"(?P<gap>{_STRING_GAP})|://|\?[\w.-]+=|@(?!sha256:|sha512:)(?=(?P<host>[\w.:\[\]%-]*))",
    re.ASCII,
)


def without_passwords(text: str) -> str:
    """Replaces each secret in `user:password@host`, `?api_key=` and the like, in linear time."""
    return _WORD.sub(lambda word: _mask_userinfo(_PARAMETER.sub(_mask_parameter, word[0])), text)


def _mask_parameter(found: re.Match[str]) -> str:
    name, _, value = found.groups()
    password = value.rstrip(_CLOSERS) if found.end() == found.endpos else value
    return name + (_MASK if password else "") + value[len(password) :]


def _mask_userinfo(word: str) -> str:
    parts = []
    copied = read = 0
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
            parts += [word[copied:start], _MASK]
            copied = end

    return "".join(parts) + word[copied:]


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
