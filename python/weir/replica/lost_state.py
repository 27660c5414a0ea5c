"""Detect, after a restart, that a loop depends on state that the restart lost."""

from __future__ import annotations

import functools
import inspect
import random
import zlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import torch

from weir._task import randomness
from weir.replica import find, state
from weir.replica.batches import SeededDataset
from weir.replica.notes import Note

# A probe returns (seed, state). The loop depends on the state if that changes while the seed stays the same.
Probe = Callable[[], tuple[Any, Any]]


@dataclass
class _Unstored:
    """A tensor of a module that is not stored with the version."""

    member: state.Member
    checksum: int | None
    checked: int  # the step count at which the checksum was taken
    has_changed: bool = False
    is_copy: bool = False  # whether its latest change made it a copy of a stored tensor


class LostStateDetector:
    """Observes random generators, DataLoader iterators and tensors of modules that are not stored with the version."""

    def __init__(self, trained: Sequence[torch.Tensor], stored: Sequence[state.Member], seeded: bool) -> None:
        """Start observing. `stored` has the stored tensors besides the trained ones, and `seeded` is set if each step reseeds."""
        self._trained, self._stored, self._seeded = trained, stored, seeded
        self._unstored: list[_Unstored] = []
        self._probes: list[tuple[Note, Probe, tuple[Any, Any]]] = []
        self._steps = 0
        self.scan()

    def scan(self) -> None:
        """Create probes for the objects that currently exist."""
        self._probes = [(note, probe, probe()) for note, probe in self._find()]
        known = {each.member.key: each for each in self._unstored}
        self._unstored = [known.get(member.key) or _Unstored(member, _checksum(member), self._steps) for member in self._find_unstored()]

    def is_due(self) -> bool:
        """Count a step and report whether to check now. Checks read whole modules, so their interval doubles."""
        self._steps += 1
        return self._steps & (self._steps - 1) == 0

    def check(self) -> set[Note]:
        """Return the notes for the generators and iterators that changed since the last check."""
        notes = set()
        for i, (note, probe, (seed, before)) in enumerate(self._probes):
            now = probe()
            if now[0] == seed and now[1] != before:
                notes.add(note)
            self._probes[i] = note, probe, now
        return notes

    @property
    def has_changed_module(self) -> bool:
        """Whether a tensor that is not stored has changed."""
        return any(each.has_changed for each in self._unstored)

    def has_lost_module(self, checks_all: bool) -> bool:
        """Report whether the loop updates a tensor that is not stored, other than by copying a stored one.

        A copy can be recognized only in the step that makes it, so a tensor that has changed is then checked in every step.
        """
        is_lost = False
        for each in self._unstored:
            if checks_all or (each.has_changed and not each.is_copy):
                is_lost |= self._is_updated(each)
        return is_lost

    def _is_updated(self, unstored: _Unstored) -> bool:
        before, unstored.checksum = unstored.checksum, _checksum(unstored.member)
        is_recent, unstored.checked = self._steps - unstored.checked <= 1, self._steps
        if unstored.checksum == before:
            return False
        had_changed, unstored.has_changed = unstored.has_changed, True
        if not is_recent or before is None or unstored.checksum is None:
            return False
        tensor = unstored.member.tensor
        sources = (*self._trained, *(member.tensor for member in self._stored))
        unstored.is_copy = any(_is_copy(tensor, source) for source in sources)
        # The first change of a buffer may only fill a cache.
        return not unstored.is_copy and (had_changed or isinstance(tensor, torch.nn.Parameter))

    def _find_unstored(self) -> Iterator[state.Member]:
        trained = {id(tensor) for tensor in self._trained}
        stored = {member.key for member in self._stored}
        for module in find.instances(lambda kind: issubclass(kind, torch.nn.Module)):
            if "_modules" in vars(module):
                for member in state.members(module, parameters=True):
                    if member.key not in stored and id(member.tensor) not in trained:
                        yield member

    def _find(self) -> Iterator[tuple[Note, Probe]]:
        generators = [] if self._seeded else [torch.default_generator, random, np.random]
        if not self._seeded and torch.cuda.is_initialized():
            generators += torch.cuda.default_generators
        for generator in *generators, *filter(randomness.is_generator, _variables()):
            yield Note.RANDOM, functools.partial(_random_state, generator)
        for item in find.instances(lambda kind: issubclass(kind, torch.utils.data.dataloader._BaseDataLoaderIter)):
            if not isinstance(getattr(item, "_dataset", None), SeededDataset):
                yield Note.LOADER, functools.partial(_position, item)


def _variables() -> Iterator[Any]:
    """Yield the values of the local and global variables of all callers outside this package."""
    frame = inspect.currentframe()
    while frame:
        if not frame.f_globals.get("__name__", "").startswith("weir."):
            yield from (*frame.f_locals.values(), *frame.f_globals.values())
        frame = frame.f_back


def _random_state(generator: Any) -> tuple[Any, Any]:
    seed = generator.initial_seed() if isinstance(generator, torch.Generator) else None
    return seed, randomness.digest(generator)


def _position(iterator: Any) -> tuple[Any, Any]:
    return None, getattr(iterator, "_num_yielded", None)


def _is_copy(tensor: torch.Tensor, source: torch.Tensor | None) -> bool:
    return source is not None and source.shape == tensor.shape and torch.equal(source.detach().to(tensor), tensor.detach())


def _checksum(member: state.Member) -> int | None:
    try:
        return zlib.crc32(state.bytes_of(member.tensor))
    except (AttributeError, RuntimeError, TypeError, ValueError):  # a lazy, sparse, meta or deleted tensor
        return None
