"""Detect, after a restart, that a loop depends on state that the restart lost."""

from __future__ import annotations

import functools
import inspect
import random
import zlib
from collections.abc import Callable, Collection, Iterator
from typing import Any

import numpy as np
import torch

from weir._task import randomness
from weir.replica import find, state
from weir.replica.batches import SeededDataset
from weir.replica.notes import Note

# A probe returns (seed, state). The loop depends on the state if that changes while the seed stays the same.
Probe = Callable[[], tuple[Any, Any]]


class LostStateDetector:
    """Observes random generators, DataLoader iterators and tensors of modules that are not stored with the version."""

    def __init__(self, trained: Collection[int], stored: Collection[tuple[int, str]], seeded: bool) -> None:
        """Start observing. `trained` has parameter IDs, `stored` has member keys, and `seeded` is set if each step reseeds."""
        self._trained, self._stored, self._seeded = trained, stored, seeded
        self._probes: list[tuple[Note, Probe, tuple[Any, Any]]] = []
        self._steps = 0
        self.scan()

    def scan(self) -> None:
        """Create probes for the objects that currently exist."""
        self._probes = [(note, probe, probe()) for note, probe in self._find()]

    def is_due(self) -> bool:
        """Count a step and report whether to check now. Checks read whole modules, so their interval doubles."""
        self._steps += 1
        return self._steps & (self._steps - 1) == 0

    def check(self) -> set[Note]:
        """Return the notes for what changed since the last check."""
        notes = set()
        for i, (note, probe, (seed, before)) in enumerate(self._probes):
            now = probe()
            if now[0] == seed and now[1] != before:
                notes.add(note)
            self._probes[i] = note, probe, now
        return notes

    def _find(self) -> Iterator[tuple[Note, Probe]]:
        generators = [] if self._seeded else [torch.default_generator, random, np.random]
        if not self._seeded and torch.cuda.is_initialized():
            generators += torch.cuda.default_generators
        for generator in *generators, *filter(randomness.is_generator, _variables()):
            yield Note.RANDOM, functools.partial(_random_state, generator)
        for item in find.instances(lambda kind: issubclass(kind, torch.nn.Module | torch.utils.data.dataloader._BaseDataLoaderIter)):
            if not isinstance(item, torch.nn.Module):
                if not isinstance(getattr(item, "_dataset", None), SeededDataset):
                    yield Note.LOADER, functools.partial(_position, item)
            elif "_modules" in vars(item):
                for member in state.members(item, parameters=True):
                    if member.key not in self._stored and id(member.tensor) not in self._trained:
                        yield Note.MODULE, functools.partial(_checksum, member)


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


def _checksum(member: state.Member) -> tuple[Any, Any]:
    try:
        return None, zlib.crc32(state.bytes_of(member.tensor))
    except (AttributeError, RuntimeError, TypeError, ValueError):  # a lazy, sparse, meta or deleted tensor
        return None, None
