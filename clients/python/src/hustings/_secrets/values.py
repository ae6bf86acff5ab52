"""Finds known secrets in a text. `src/host/secrets/values.rs` explains the rules."""

import re
from collections.abc import Iterable, Iterator
from typing import Literal

from .escapes import encode, forms
from .pem import MASK

_FRAGMENT_LEN = 8
# A shorter value would be masked all over an error.
_VALUE_LEN_MIN = 4
_WORD = re.compile(rb"[A-Za-z][a-z]{0,9}|[A-Z]{0,10}")

Extent = Literal["whole", "fragments"]


class Values:
    """A set of secrets, each in all its forms."""

    def __init__(self, secrets: Iterable[str], secret_words: Iterable[str]) -> None:
        self._secret_words = {word.encode() for word in secret_words}
        every = (form.data for secret in secrets for form in forms(encode(secret)))
        self._whole = {value for value in every if len(value) >= _VALUE_LEN_MIN}
        self._fragments = {
            value[start : start + _FRAGMENT_LEN]
            for value in self._whole
            for start in range(max(len(value) - _FRAGMENT_LEN, 0) + 1)
        }
        # One lookup here rules out most places of a text.
        self._heads = {fragment[:_VALUE_LEN_MIN] for fragment in self._fragments}

    def mask(self, text: str, extent: Extent) -> str:
        if not self._whole:
            return text

        data = encode(text)
        parts = []
        copied = 0
        for start, end in sorted(self._find(data, extent)):
            if start >= copied:
                parts += [data[copied:start], MASK.encode()]
            copied = max(copied, end)
        return b"".join([*parts, data[copied:]]).decode(errors="surrogatepass")

    def _find(self, text: bytes, extent: Extent) -> Iterator[tuple[int, int]]:
        for data, ends in forms(text):
            for first, after in self._runs(data):
                start = _char_boundary(text, ends[first - 1] if first else 0, -1)
                end = _char_boundary(text, ends[after - 1], 1)

                is_whole = data[first:after] in self._whole
                is_wanted = is_whole or extent == "fragments"
                is_secret_word = data[first:after] in self._secret_words
                if is_wanted and (is_secret_word or not _is_ordinary(text[start:end], is_whole)):
                    yield start, end

    def _runs(self, data: bytes) -> list[tuple[int, int]]:
        """Returns the stretches of `data` that overlapping fragments cover."""
        runs: list[tuple[int, int]] = []
        for start in range(len(data)):
            if data[start : start + _VALUE_LEN_MIN] not in self._heads:
                continue

            ends = range(min(start + _FRAGMENT_LEN, len(data)), start + _VALUE_LEN_MIN - 1, -1)
            end = next((end for end in ends if data[start:end] in self._fragments), None)
            if end and runs and start < runs[-1][1]:
                runs[-1] = (runs[-1][0], max(runs[-1][1], end))
            elif end:
                runs.append((start, end))
        return runs


def _char_boundary(text: bytes, at: int, step: int) -> int:
    while at < len(text) and text[at] & 0xC0 == 0x80:
        at += step
    return at


def _is_ordinary(find: bytes, is_whole: bool) -> bool:
    """Whether a find is a short word, or a few letters that a name shares with a secret."""
    return _WORD.fullmatch(find.translate(None, b"\\" if is_whole else b"\\-_./ ")) is not None
