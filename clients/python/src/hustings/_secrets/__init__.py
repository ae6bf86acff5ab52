"""Masks the secrets in an error. `src/host/secrets.rs` explains the rules."""

import functools
import os

from .long_text import mask_ends
from .patterns import mask_patterns
from .values import Values
from .variables import secret_words, secrets


def without_passwords(text: str) -> str:
    """Replaces each secret with `***`, and cuts a long text. Call it before any other cut."""
    return mask_ends(text, _mask)


def _mask(text: str) -> str:
    # A program may load a `.env` file late, and another thread may delete a variable right now.
    values = _values_of(tuple((name, os.environ.get(name, "")) for name in list(os.environ)))

    # A pattern may take only a part of a known value, so whole values go first. A fragment may be
    # the label by which a pattern finds another secret, so fragments go last.
    return values.mask(mask_patterns(values.mask(text, "whole")), "fragments")


@functools.lru_cache(maxsize=1)
def _values_of(variables: tuple[tuple[str, str], ...]) -> Values:
    every = (secret for name, value in variables for secret in secrets(name, value))
    return Values(every, secret_words(variables))
