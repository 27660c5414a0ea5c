"""Resume the plain loops of `weir.checkpoint()`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from types import FrameType
from typing import Any, TypeVar

from torch.utils.data import IterableDataset

from weir.reproducible import debugger, recovery
from weir.reproducible.loaders import stateful

T = TypeVar("T")


def iterate(source: Iterable[T], frame: FrameType, kept: Sequence[object], *, has_steps: bool) -> Iterator[tuple[int, T]]:
    """Yield the remaining items with their indices. `frame` runs the loop, whose iterations may be whole epochs."""
    loop = recovery.enter()
    if loop is None:
        yield from enumerate(source)
        return
    try:
        loop.roots.frame, loop.roots.origin = frame, source
        for i, item in enumerate(kept):
            loop.roots.add(f"kept object {i + 1} ({type(item).__name__})", item)
        loop.start()
        loop.begin_pass(source)
        is_positioned = _use_own_position(loop, source)
        if loop.saved and not has_steps:
            loop.restore_epoch()
        iterator = loop.roots.iterator = iter(source)
        loop.length = _length(source)
        while True:
            loop.before_fetch(None if is_positioned else iterator.__next__, is_last=loop.next_index() == loop.length)
            try:
                item = next(iterator)
            except StopIteration:
                return
            if has_steps:
                debugger.enter_if_due()
            else:  # A restart runs the top of this epoch again, and must give it the same counters and scores.
                loop.capture_epoch()
            yield loop.position.index, item
    finally:
        loop.close()


def _length(source: Any) -> int | None:
    """Return the number of items, if it is known. A stream is not asked, because it may count them by reading."""
    if isinstance(getattr(source, "dataset", source), IterableDataset):
        return None
    try:
        return len(source)
    except Exception:  # A plain `for` would not have called it.
        return None


def _use_own_position(loop: recovery.Loop, source: Any) -> bool:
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
