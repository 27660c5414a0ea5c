"""Resume the plain loops of `weir.checkpoint()`."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Sequence
from types import FrameType
from typing import Any, TypeVar

from torch.utils.data import IterableDataset

from weir.reproducible import debugger, recovery
from weir.reproducible.loaders import stateful
from weir.reproducible.loop import Loop

T = TypeVar("T")


def iterate(source: Iterable[T], frame: FrameType, kept: Sequence[object], *, has_steps: bool) -> Iterator[tuple[int, T]]:
    """Yield the remaining items with their indices. `frame` runs the loop, whose iterations may be whole epochs."""
    loop = recovery.enter()
    if loop is None:
        yield from enumerate(source)
        return
    try:
        first, is_positioned = loop.saved["position"]["index"] if loop.saved else 0, False
        with loop.guarded():
            loop.roots.frame, loop.roots.origin = frame, source
            is_positioned = _begin(loop, source, kept, has_steps=has_steps)
        iterator = loop.roots.iterator = iter(source)
        with loop.guarded():
            loop.length = _length(source)
        for index in itertools.count(first):
            with loop.guarded():
                loop.before_fetch(None if is_positioned else iterator.__next__, is_last=index == loop.length)
            try:
                item = next(iterator)
            except StopIteration:
                return
            with loop.guarded():
                loop.position.end_fetch()
                if not has_steps:  # A restart runs the top of this epoch again, and must give it the same counters and scores.
                    loop.capture_epoch()
            if has_steps:
                debugger.enter_if_due()
            yield index, item
    finally:
        loop.close()


def _begin(loop: Loop, source: object, kept: Sequence[object], *, has_steps: bool) -> bool:
    """Begin the only pass of a loop, and report whether its source has restored its own position."""
    for i, item in enumerate(kept):
        loop.roots.add(f"kept object {i + 1} ({type(item).__name__})", item)
    loop.start()
    loop.begin_pass(source)
    is_positioned = _use_own_position(loop, source)
    if loop.saved and not has_steps:
        loop.restore_epoch()
    return is_positioned


def _length(source: Any) -> int | None:
    """Return the number of items, if it is known. A stream is not asked, because it may count them by reading."""
    if isinstance(getattr(source, "dataset", source), IterableDataset):
        return None
    try:
        return len(source)
    except Exception:  # A plain `for` would not have called it.
        return None


def _use_own_position(loop: Loop, source: Any) -> bool:
    """Save the state of a source that has one, and report whether such a state was restored."""
    if not stateful.saves_position(source):
        return False
    loop.roots.has_own_position = True
    # An outer loop fetches its current item again, and the source's state is already past it.
    loop.describe = lambda: source.state_dict() if loop.is_innermost() else None
    if loop.saved is None or loop.saved["driver"] is None:
        return False
    source.load_state_dict(loop.saved["driver"])
    return True
