"""Masks keys and certificates. `src/raft/types/pem.rs` explains the rules."""

import re

MASK = "***"

_BEGIN = "-----BEGIN "
_BASE64 = "A-Za-z0-9+/="
# Lines of base64, whose breaks may be escaped, and which may be cut.
_LINES = rf"(?:[{_BASE64}\\… \t\n\f\r]*[{_BASE64}\\…])?"
# The base64 of a whole PEM file, of two short keys, and of DER with a length of one or two bytes.
_STARTS = (
    "LS0tLS1CRUdJTi|MHcCAQ|MC4CAQ|MI[E-H].(?:A[g-v]|M[A-P])|MI[I-L]..(?:[AQgw][I-L]|[DTjz][A-D])"
)
_BARE_KEY = re.compile(rf"(?:(?<=\\n)|(?<![A-Za-z0-9]))(?={_STARTS})[{_BASE64}]{{60}}{_LINES}")
_FIRST_LINES = re.compile(_LINES)
_CUT_LINE = re.compile(f"[{_BASE64}]{{16}}")


def without_keys(text: str) -> str:
    """Replaces the content of each PEM block with `***`, even if it lacks a BEGIN or END line."""
    before, *blocks = text.split(_BEGIN)
    return _BEGIN.join([_BARE_KEY.sub(MASK, before), *map(_mask_block, blocks)])


def _mask_block(block: str) -> str:
    label, dashes, rest = block.partition("-----") if "-----" in block else ("", "", block)
    length = rest.find("-----END ")
    if length < 0:
        lines = _FIRST_LINES.match(rest)
        length = lines.end() if lines and _CUT_LINE.search(lines[0]) else 0
    return label + dashes + (MASK if length else "") + _BARE_KEY.sub(MASK, rest[length:])
