"""Seeds for steps, and the batches of a DataLoader as a function of (seed, step, replica)."""

from __future__ import annotations

import hashlib
import operator
import os
import random
import time
from collections.abc import Callable, Iterator, Sized
from typing import Any, cast

import numpy as np
import torch
from torch.utils.data import DataLoader, IterableDataset

from weir._task.gang import Gang
from weir.replica.loops import Loop


def derive_seed(*parts: object) -> int:
    """Return a 63-bit seed that depends only on `parts`."""
    return int.from_bytes(hashlib.sha256(" ".join(map(str, parts)).encode()).digest()[:8], "little") >> 1


def seed_all(seed: int) -> None:
    """Seed the global generators of PyTorch, NumPy and Python."""
    torch.default_generator.manual_seed(seed)  # torch.manual_seed probes for other devices, which is slow.
    if torch.cuda.is_initialized():
        torch.cuda.manual_seed_all(seed)
    np.random.seed(seed & 0xFFFFFFFF)
    random.seed(seed)


def has_own_seed(loader: DataLoader[object]) -> bool:
    """Report whether the script has given PyTorch or a loader a seed other than 0. PyTorch's own seeds and Weir's exceed 32 bits."""
    generators = [torch.default_generator, getattr(loader, "generator", None)]
    return any(generator is not None and 0 < generator.initial_seed() < 1 << 32 for generator in generators)


def has_drawn_unseeded() -> bool:
    """Report whether the script has drawn from a global generator of PyTorch without seeding it."""
    on_gpus = torch.cuda.default_generators if torch.cuda.is_initialized() else ()
    return any(_is_used(generator) for generator in (torch.default_generator, *on_gpus))


def _is_used(generator: torch.Generator) -> bool:
    seed = generator.initial_seed()
    return seed >= 1 << 32 and not torch.equal(generator.get_state(), torch.Generator(generator.device).manual_seed(seed).get_state())


class SeededDataset:
    """Maps (seed, indices) to a collated batch, so that random transforms do not depend on which process loads it."""

    def __init__(self, loader: DataLoader[Any]) -> None:
        self._source, self._collate, self._batched = loader.dataset, loader.collate_fn, loader.batch_sampler is not None

    def __getitem__(self, key: tuple[int, Any]) -> Any:
        seed, indices = key
        seed_all(seed)
        if not self._batched:
            return self._collate(self._source[indices])
        if fetch := getattr(self._source, "__getitems__", None):
            return self._collate(fetch(indices))
        return self._collate([self._source[index] for index in indices])


class _InitWorker:
    """Calls the loader's worker_init_fn, for which get_worker_info().dataset must be the user's dataset."""

    def __init__(self, loader: DataLoader[object]) -> None:
        self._function, self._source = loader.worker_init_fn, loader.dataset

    def __call__(self, worker: int) -> None:
        object.__setattr__(torch.utils.data.get_worker_info(), "dataset", self._source)
        if self._function:
            self._function(worker)


def _identity(batch: Any) -> Any:
    return batch


def _integers(indices: Any) -> list[int]:
    """Return the indices of a batch, or none if the dataset has other keys, which may be data."""
    try:
        return [operator.index(index) for index in (indices if np.iterable(indices) else [indices])]
    except TypeError:
        return []


class Batches:
    """The result of `opt.batches`: an iterable of (step, batch) whose length is the number of steps in all epochs."""

    def __init__(
        self,
        loader: DataLoader[object],
        epochs: int,
        seed: int,
        rank: int,
        size: int,
        steps: Callable[[int], Iterator[int]],
        *,
        enter: Callable[[int, int], Loop] = lambda count, epochs: Loop(0, count, 0, epochs),
        gang: Gang | None = None,
        on_random: Callable[[], None] | None = None,
    ) -> None:
        """`enter` begins a loop with the given numbers of steps and epochs, and `steps` then yields its step numbers.

        `on_random` is called if the first batch or step of a loop depends on the seed.
        """
        self._gang, self._on_random = gang, on_random
        if not isinstance(loader, DataLoader) or isinstance(loader.dataset, IterableDataset):
            raise TypeError(
                "opt.batches: expected a DataLoader over a map-style dataset; otherwise use opt.steps(n, seed=0) and select data by step"
            )
        if epochs < 1:
            raise ValueError(f"opt.batches: epochs must be at least 1, got {epochs}")
        self._loader, self._epochs, self._seed, self._rank, self._enter, self._steps = loader, epochs, seed, rank, enter, steps
        self._sampler = loader.sampler if loader.batch_sampler is None else loader.batch_sampler
        self._samplers: list[Any] = [self._sampler]  # the sampler and the samplers that it wraps
        while (inner := getattr(self._samplers[-1], "sampler", None)) is not None and inner is not self._samplers[-1]:
            self._samplers.append(inner)
        self._shards = size  # the number of shards of an epoch's batches
        for sampler in self._samplers:
            if (replicas := getattr(sampler, "num_replicas", 1)) > 1:
                if (replicas, getattr(sampler, "rank", rank)) != (size, rank):
                    raise ValueError(
                        "opt.batches: the sampler's rank or number of replicas does not match this replica; "
                        "create it with num_replicas=opt.size and rank=opt.rank"
                    )
                self._shards = 1
        self._count = len(cast(Sized, self._sampler))
        self.steps_per_epoch = self._count // self._shards if loader.drop_last else -(-self._count // self._shards)
        if self.steps_per_epoch == 0:
            raise ValueError(
                f"opt.batches: too few batches: the loader has {self._count} batches for {size} replicas; "
                "reduce batch_size or set drop_last=False"
            )

    @property
    def unsharded_steps(self) -> int:
        """The number of steps that the loop would have with one replica."""
        return self._epochs * self._count

    def __len__(self) -> int:
        return self._epochs * self.steps_per_epoch

    def __iter__(self) -> Iterator[tuple[int, Any]]:
        batches: Iterator[Any] = iter(())
        loop, expected = self._enter(len(self), self._epochs), None
        inspected = os.environ.get("WEIR_INSPECT")
        for step in self._steps(len(self)):
            start = time.monotonic()
            if step != expected:
                batches = self._load(loop, step)
            batch, expected = next(batches), step + 1
            if step == loop.first:
                self._check_random()
            if self._gang:
                self._gang.loading = time.monotonic() - start
                if str(step + 1) == inspected:
                    self._gang.indices = _integers(next(self._keys(loop, step))[1])
            seed_all(derive_seed(self._seed, step, self._rank))  # Loading a batch also seeds, so this must come after it.
            yield step, batch
            if step == loop.first:
                self._check_random()

    def _check_random(self, *generators: torch.Generator) -> None:
        """Report if PyTorch's generator, or one of these, has been used since Weir seeded it."""
        if self._on_random and any(_is_used(generator) for generator in (torch.default_generator, *generators)):
            self._on_random()

    def _load(self, loop: Loop, first: int) -> Iterator[Any]:
        """Return the batches from step `first` onward, without loading the earlier ones."""
        loader = self._loader
        inherited = ("num_workers", "pin_memory", "timeout", "multiprocessing_context", "prefetch_factor")
        resumed: DataLoader[object] = DataLoader(
            cast("torch.utils.data.Dataset[object]", SeededDataset(loader)),
            batch_size=None, sampler=self._keys(loop, first), collate_fn=_identity,
            worker_init_fn=_InitWorker(loader), generator=torch.Generator(), **{name: getattr(loader, name) for name in inherited},
        )  # fmt: skip
        yield from resumed

    def _keys(self, loop: Loop, first: int) -> Iterator[tuple[int, Any]]:
        order: list[Any] = []
        for step in range(first, loop.end):
            epoch, position = divmod(step - loop.first, self.steps_per_epoch)
            if position == 0 or step == first:
                order = self._order(loop.first_epoch + epoch)
            # If the batches do not divide evenly, the last step of an epoch repeats the first ones, as DistributedSampler does.
            yield (
                derive_seed("batch", self._seed, step, self._rank),
                order[(position * self._shards + self._rank % self._shards) % len(order)],
            )

    def _order(self, epoch: int) -> list[Any]:
        """Return the indices of all batches of an epoch."""
        seed = derive_seed("epoch", self._seed, epoch)
        seed_all(seed)
        generators = []
        for sampler in self._samplers:
            if hasattr(sampler, "set_epoch"):
                sampler.set_epoch(epoch)
            if isinstance(getattr(sampler, "generator", None), torch.Generator):
                generators.append(sampler.generator.manual_seed(seed))
        order = list(self._sampler)
        self._check_random(*generators)
        if len(order) != self._count:
            raise RuntimeError(
                f"opt.batches: epoch {epoch} has {len(order)} batches instead of {self._count}; every epoch needs the same number"
            )
        return order
