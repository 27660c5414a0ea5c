"""The iterables that `weir.checkpoint()` returns. Without `reproducible: true`, they need no PyTorch and save nothing."""

from __future__ import annotations

import functools
import os
from collections.abc import Iterable, Iterator
from types import FrameType
from typing import Generic, TypeVar

from weir import task
from weir.reproducible import startup

T = TypeVar("T")

kept: list[object] = []
"""The arguments of `Checkpoint.keep`."""


class Batches(Generic[T]):
    """The items of a loader with their indices. `frame` is that of the function that runs the loop."""

    def __init__(self, loader: Iterable[T], frame: FrameType) -> None:
        self._loader = loader
        self._frame = frame

    def __len__(self) -> int:
        return len(self._loader)  # type: ignore[arg-type]  # A progress bar expects the TypeError of a stream.

    def __iter__(self) -> Iterator[tuple[int, T]]:
        return _iterate(self._loader, self._frame, has_steps=True)


class Numbers:
    """The numbers of steps or epochs."""

    def __init__(self, numbers: range, frame: FrameType, *, has_steps: bool) -> None:
        self._numbers = numbers
        self._frame = frame
        self._has_steps = has_steps

    def __len__(self) -> int:
        return len(self._numbers)

    def __iter__(self) -> Iterator[int]:
        return (number for _, number in _iterate(self._numbers, self._frame, has_steps=self._has_steps))


def _iterate(source: Iterable[T], frame: FrameType, *, has_steps: bool) -> Iterator[tuple[int, T]]:
    if not startup.installed:
        _warn_not_saved()
        return enumerate(source)
    if startup.declined:
        return enumerate(source)
    from weir.reproducible import loops

    return loops.iterate(source, frame, kept, has_steps=has_steps)


@functools.cache
def _warn_not_saved() -> None:
    if os.environ.get("WEIR_RUN_ID"):
        task.note("the loops of weir.checkpoint() saved nothing; add 'reproducible: true' to the settings of a command step")
