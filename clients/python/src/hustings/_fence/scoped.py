"""Keeps a scoped session of SQLAlchemy from committing outside the fence during a fenced block.

It stands for another session in another task or Flask context, and after `remove`.
"""

import contextlib
import contextvars
import dataclasses
from collections.abc import Iterator
from typing import Any

from sqlalchemy import event
from sqlalchemy.orm import Session

from .._errors import HustingsError


@dataclasses.dataclass
class _Block:
    scoped: Any
    fenced: Session | None
    # A task that the block has started can outlive it.
    is_open: bool = True


_blocks: contextvars.ContextVar[tuple[_Block, ...]] = contextvars.ContextVar("blocks", default=())


@contextlib.contextmanager
def guard(scoped: Any) -> Iterator[None]:
    scoped()
    block = _Block(scoped, _current_session(scoped))
    outer = _blocks.get()
    _blocks.set((*outer, block))
    try:
        yield
    finally:
        block.is_open = False
        _blocks.set(outer)


def _current_session(scoped: Any) -> Session | None:
    session = scoped() if scoped.registry.has() else None
    return getattr(session, "sync_session", session)


@event.listens_for(Session, "before_commit")
def _refuse_unfenced_commit(session: Session) -> None:
    blocks = [block for block in _blocks.get() if block.is_open]
    if any(session is block.fenced for block in blocks):
        return

    if any(session is _current_session(block.scoped) for block in blocks):
        raise HustingsError(
            "the scoped session now stands for another session than the fenced one, so this commit "
            "would not be fenced. Write in the block's own task or app context, and do not commit"
        )
