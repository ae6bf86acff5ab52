"""Bounds the time of masking. `src/host/secrets/long_text.rs` explains the rules."""

import re
from collections.abc import Callable
from itertools import takewhile

_WHOLE_LEN_MAX = 64 * 1024
_END_LEN = 8 * 1024
_MARGIN_LEN = 8 * 1024
_AFTER_HEAD = "@host:1 -----END "
_BEFORE_TAIL = "-----BEGIN KEY-----"
_FIRST_WORD = re.compile(r"\A[^ \t\n\f\r]+")


def mask_ends(text: str, mask: Callable[[str], str]) -> str:
    """Applies `mask` to the whole text, or else to its two ends."""
    if len(text) <= _WHOLE_LEN_MAX:
        return mask(text)

    head = mask(text[:_END_LEN])
    head = _shared_start(head, mask(text[: _END_LEN + _MARGIN_LEN] + _AFTER_HEAD))

    tail = mask(_FIRST_WORD.sub("", text[-_END_LEN:]))
    with_margin = mask(_BEFORE_TAIL + text[-_END_LEN - _MARGIN_LEN :])
    return f"{head}…{_shared_start(tail[::-1], with_margin[::-1])[::-1]}"


def _shared_start(one: str, other: str) -> str:
    pairs = zip(one, other, strict=False)
    return "".join(char for char, _ in takewhile(lambda pair: pair[0] == pair[1], pairs))
