"""Follow the iterators of each DataLoader. Nothing is stored in a loader, which the script may copy or pickle."""

from __future__ import annotations

import weakref
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Protocol

from torch.utils.data import dataloader

from weir.reproducible import agent, guard
from weir.reproducible.loaders import channel


class Observer(Protocol):
    """Wraps two methods of a loader's iterators."""

    def next_batch(self, load: Callable[[Any], object], iterator: Any) -> object: ...
    def assign_batch(self, assign: Callable[[Any], None], iterator: Any) -> None: ...


class PassObserver(Protocol):
    def note_pass(self, loader: object) -> None:
        """Note that a pass over a loader begins, whoever holds its iterator."""


@dataclass
class Usage:
    """What the script has done with a loader."""

    passes: int = 0  # counted only for a loader with workers
    batches: int = 0  # of the last pass
    observer: weakref.ref[Observer] | None = None
    seed: int | None = None  # replaces the one that the next iterator draws for its workers


@dataclass
class Link:
    """What belongs to an iterator that can be resumed."""

    usage: Usage
    channel: channel.Channel


_usages: dict[int, Usage] = {}  # by the id of a loader, whose class need not be hashable
_pass_observers: list[weakref.ref[PassObserver]] = []  # It is replaced as a whole, because a thread may begin a pass.


def usage_of(loader: object) -> Usage:
    if id(loader) not in _usages:
        _usages[id(loader)] = Usage()
        weakref.finalize(loader, _usages.pop, id(loader))
    return _usages[id(loader)]


def observe_passes(observer: PassObserver) -> None:
    """Add an observer for as long as it exists."""
    global _pass_observers  # noqa: PLW0603
    _pass_observers = [*(each for each in _pass_observers if each()), weakref.ref(observer)]


def link_of(iterator: object) -> Link | None:
    return getattr(iterator, "_weir_link", None)


def install() -> None:
    from torch.utils.data._utils.fetch import _MapDatasetFetcher

    with_workers = dataloader._MultiProcessingDataLoaderIter
    guard.wrap(_MapDatasetFetcher, "fetch", channel.serve)
    guard.call_after(dataloader._BaseDataLoaderIter, "__init__", _note_iterator, guard.CHECKPOINTS)
    guard.call_before(with_workers, "_reset", _note_reset, guard.CHECKPOINTS)
    guard.wrap(dataloader._SingleProcessDataLoaderIter, "_next_data", _next_batch)
    for name, wrapper in ("_next_data", _next_batch), ("_try_put_index", _assign_batch), ("_try_get_data", _receive):
        guard.wrap(with_workers, name, wrapper)


def _note_iterator(iterator: Any, loader: Any) -> None:
    _announce_pass(loader)
    is_stock = type(iterator) in (dataloader._SingleProcessDataLoaderIter, dataloader._MultiProcessingDataLoaderIter)
    if is_stock and loader._dataset_kind == dataloader._DatasetKind.Map and getattr(loader, "in_order", True):
        usage = usage_of(loader)
        iterator._weir_link = Link(usage, channel.Channel())
        if usage.seed is not None:
            iterator._base_seed = usage.seed
    elif loader.persistent_workers:
        agent.warn(
            "persistent_workers are restored only for PyTorch's own DataLoader with a map-style dataset, "
            "so a restart can change the result; remove that setting"
        )


def _note_reset(iterator: Any, loader: object, first_iter: bool = False) -> None:
    if not first_iter:  # Persistent workers begin another pass.
        _announce_pass(loader)
    if link := link_of(iterator):
        link.usage.passes += 1
        link.usage.batches = 0


def _announce_pass(loader: object) -> None:
    for observer in filter(None, (each() for each in _pass_observers)):
        observer.note_pass(loader)


def _observer(iterator: object) -> Observer | None:
    link = link_of(iterator)
    return link.usage.observer() if link and link.usage.observer else None


def _next_batch(load: Callable[[Any], object], iterator: Any) -> object:
    observer = _observer(iterator)
    batch = observer.next_batch(load, iterator) if observer else load(iterator)
    if link := link_of(iterator):
        link.usage.batches += 1
    return batch


def _assign_batch(assign: Callable[[Any], None], iterator: Any) -> None:
    if observer := _observer(iterator):
        observer.assign_batch(assign, iterator)
    else:
        assign(iterator)


def _receive(read: Callable[..., Any], iterator: Any, *arguments: Any, **keywords: Any) -> Any:
    if link := link_of(iterator):
        return link.channel.receive(lambda: read(iterator, *arguments, **keywords))
    return read(iterator, *arguments, **keywords)
