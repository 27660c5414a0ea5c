"""Prove that a resumed loop reads a plain DataLoader at the wrong position."""

from __future__ import annotations

import gc
import types
from dataclasses import dataclass
from typing import Any

from torch.utils import data
from torch.utils.data.dataloader import _BaseDataLoaderIter

from weir.replica import find

# Any other sampler may have a position of its own, which the script restores.
_SAMPLERS = (data.SequentialSampler, data.RandomSampler, data.SubsetRandomSampler, data.WeightedRandomSampler, data.DistributedSampler)


@dataclass
class _Cursor:
    """An iterator, with the number of batches that it had yielded before the restore and at the first opt.step() after it."""

    iterator: Any
    before: int
    resumed: int = 0


class PositionDetector:
    """Observes the first two iterations after a restore.

    It considers only loaders that the script set up before it could know the resumed step: their iterator exists at the
    restore, or a generator that exists then creates it. Such a loader is at the wrong position if the first iteration takes
    no more batches than the second, so that it has skipped none, and the step does not happen to be where the loader is.
    """

    def __init__(self) -> None:
        kinds = (_BaseDataLoaderIter, data.DataLoader, types.GeneratorType)
        found = find.instances(lambda kind: issubclass(kind, kinds))
        self._samplers = [_sampler_of(item) for item in found if not isinstance(item, types.GeneratorType)]
        self._cursors = [_Cursor(item, item._num_yielded) for item in found if self._is_plain(item)]
        self._generators = [item for item in found if isinstance(item, types.GeneratorType)]
        self._steps: tuple[int, ...] = ()
        self._calls = 0

    def is_lost(self, step: int, loop_first: int) -> bool:
        """Observe the first opt.step() of an iteration, and report whether a position is lost."""
        self._calls += 1
        if self._calls == 1:
            self._add_from_generators()
            self._steps = step, step - loop_first  # Each loop may start its own pass.
            for cursor in self._cursors:
                cursor.resumed = cursor.iterator._num_yielded
            return False
        cursors, self._cursors = self._cursors, []  # An iterator holds worker processes.
        return any(self._has_lost(cursor) for cursor in cursors)

    def _is_plain(self, item: Any) -> bool:
        if not isinstance(item, _BaseDataLoaderIter) or not hasattr(item, "_num_yielded"):
            return False
        sampler = _sampler_of(item)
        return type(sampler) in _SAMPLERS and any(sampler is other for other in self._samplers)

    def _add_from_generators(self) -> None:
        for item in gc.get_referents(*self._generators):
            if self._is_plain(item) and not any(item is cursor.iterator for cursor in self._cursors):
                self._cursors.append(_Cursor(item, 0))
        self._generators = []

    def _has_lost(self, cursor: _Cursor) -> bool:
        rate = cursor.iterator._num_yielded - cursor.resumed
        if rate <= 0 or cursor.resumed not in (rate, cursor.before + rate):
            return False
        length = len(cursor.iterator)
        # If the rate does not divide the length, a script carries the remaining batches over, drops them or takes a short step.
        periods = length, max(length // rate, 1) * rate, -(-length // rate) * rate
        return all(step * rate % period + rate != cursor.resumed for step in self._steps for period in periods)


def _sampler_of(item: Any) -> Any:
    """Return the sampler of single records that a loader or its iterator uses."""
    sampler = getattr(item, "_index_sampler", None)
    return sampler.sampler if type(sampler) is data.BatchSampler else sampler
