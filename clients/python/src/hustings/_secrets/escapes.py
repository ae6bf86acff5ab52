"""Brings a text to a form in which a secret looks the same, however an error has quoted it."""

import re
from collections.abc import Sequence
from string import ascii_lowercase, ascii_uppercase
from typing import NamedTuple

# Parsers change the case of a host, and a query has `+` for a space. A line break equals the letter
# that is left of `\n`.
_FOLD = bytes.maketrans(f"\n\r\t+{ascii_uppercase}".encode(), f"nrt {ascii_lowercase}".encode())
_ESCAPE = re.compile(
    rb"(?:%(?:25)*|\\x)(?P<byte>[0-9a-fA-F]{2})"
    rb"|\\u(?P<high>[dD][89abAB][0-9a-fA-F]{2})\\+u(?P<low>[dD][c-fC-F][0-9a-fA-F]{2})"
    rb"|\\u(?P<code>[0-9a-fA-F]{4}|\{[0-9a-fA-F]{1,5}\})"
    rb"|\\"
)


class Form(NamedTuple):
    """A text in the form in which it is compared."""

    data: bytes
    # For each byte, the offset in the text at which its source ends.
    ends: Sequence[int]


def encode(text: str) -> bytes:
    """A variable that is not UTF-8 has lone surrogates."""
    return text.encode(errors="surrogatepass")


def forms(text: bytes) -> list[Form]:
    """Returns the text as it is, and decoded if it has escapes. A seeming escape may be none."""
    plain = Form(text.translate(_FOLD), range(1, len(text) + 1))
    return [plain, _decoded(text)] if _ESCAPE.search(text) else [plain]


def _decoded(text: bytes) -> Form:
    """Drops every backslash, so that it does not matter how often the text was escaped."""
    data = bytearray()
    ends: list[int] = []
    copied = 0

    for escape in _ESCAPE.finditer(text):
        meaning = _meaning(escape).replace(b"\\", b"")
        data += text[copied : escape.start()] + meaning
        ends += [*range(copied + 1, escape.start() + 1), *[escape.end()] * len(meaning)]
        copied = escape.end()

    ends += range(copied + 1, len(text) + 1)
    return Form(bytes(data + text[copied:]).translate(_FOLD), ends)


def _meaning(escape: re.Match[bytes]) -> bytes:
    if escape["byte"]:
        return bytes([int(escape["byte"], 16)])
    if escape["high"]:
        return bytes.fromhex((escape["high"] + escape["low"]).decode()).decode("utf-16-be").encode()
    if escape["code"]:
        return encode(chr(int(escape["code"].strip(b"{}"), 16)))
    return b""
