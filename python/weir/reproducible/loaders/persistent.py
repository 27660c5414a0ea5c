"""Save and restore the persistent workers of all loaders, also those for validation.

Such workers keep their state between passes. Starting them also draws a random number, and reusing them does not.
"""

from __future__ import annotations

import collections
import math
import weakref
from collections.abc import Iterator, Mapping
from typing import Any, TypedDict

from weir.reproducible import agent, libraries
from weir.reproducible.loaders import tracking
from weir.reproducible.loaders.channel import NoResponseError
from weir.reproducible.loaders.history import History, Worker

_UNRESPONSIVE = "the state of a worker that did not respond"


class Saved(TypedDict):
    progress: tuple[int, int]  # the passes, and the batches of the last one
    seed: int
    workers: list[Worker | None]


# The loaders in the order of their creation, by their kind and by whether the setup created them.
_loaders: dict[tuple[str, bool], list[weakref.ref[Any]]] = collections.defaultdict(list)
_last_saved: weakref.WeakKeyDictionary[object, Saved] = weakref.WeakKeyDictionary()  # by iterator
_is_setup = True

lost: set[str] = set()
"""What this process has failed to save or restore. The audit cannot see into workers, so it adds these."""


def register(loader: Any, /, *_: object, **__: object) -> None:
    """Observe the constructor of DataLoader."""
    if loader.persistent_workers:
        kind = " ".join(type(part).__name__ for part in (loader.dataset, loader.sampler, loader.batch_sampler))
        _loaders[f"{kind} {loader.num_workers}", _is_setup].append(weakref.ref(loader))


def end_setup() -> None:
    global _is_setup  # noqa: PLW0603
    _is_setup = False


def progress() -> dict[str, tuple[int, int]]:
    """Return how far each loader has been used."""
    return {name: _progress(loader) for name, loader in _named()}


def capture() -> dict[str, Saved]:
    """Return the state that the running workers have after their assigned batches."""
    saved = {}
    for name, loader in _named():
        try:
            if _is_running(loader):
                saved[name] = _capture(loader)
        except NoResponseError:
            warn_lost(_UNRESPONSIVE)
    return saved


def restore(saved: Mapping[str, Saved]) -> None:
    """Prepare the workers for their next pass, unless this start has used them equally. It may draw random numbers."""
    for name, loader in _named():
        try:
            if name in saved and saved[name]["progress"] != _progress(loader):
                _restore(loader, saved[name])
        except NoResponseError:
            warn_lost(_UNRESPONSIVE)


def warn_lost(what: str) -> None:
    lost.add(f"{what} (persistent_workers)")
    agent.warn(f"with persistent_workers, checkpoints cannot hold {what}, so a restart can change the result; turn persistent_workers off")


def _named() -> Iterator[tuple[str, Any]]:
    """Yield the loaders with names that are equal at every start. A restart omits earlier epochs, so later loaders count backward."""
    for (kind, is_setup), references in list(_loaders.items()):
        for number, reference in enumerate(references, 0 if is_setup else -len(references)):
            if (loader := reference()) is not None:
                yield f"{kind} {number}", loader


def _progress(loader: object) -> tuple[int, int]:
    usage = tracking.usage_of(loader)
    return usage.passes, usage.batches


def _is_running(loader: Any) -> bool:
    return tracking.link_of(loader._iterator) is not None and not loader._iterator._shutdown


def _capture(loader: Any) -> Saved:
    iterator = loader._iterator
    if tracking.usage_of(loader).batches == 0:  # Only a start that begins this pass in the same way can continue it.
        return Saved(progress=_progress(loader), seed=iterator._base_seed, workers=[])
    if iterator not in _last_saved or _last_saved[iterator]["progress"] != _progress(loader):
        workers = iterator._weir_link.channel.call(iterator, History.save_worker, [()] * iterator._num_workers)
        _last_saved[iterator] = Saved(progress=_progress(loader), seed=iterator._base_seed, workers=workers)
        if path := max(worker["uncarried"] if worker else "" for worker in workers):
            warn_lost(path)
    return _last_saved[iterator]


def _restore(loader: Any, saved: Saved) -> None:
    usage = tracking.usage_of(loader)
    if not saved["workers"]:
        warn_lost("a pass that begins before its loop, as with zip")
        return
    if not _is_running(loader) or loader._iterator._base_seed != saved["seed"]:
        _start_idle_workers(loader, saved["seed"])
    usage.passes, usage.batches = saved["progress"]
    iterator = loader._iterator
    arguments = [(worker,) for worker in saved["workers"]]
    if path := max(iterator._weir_link.channel.call(iterator, History.restore_worker, arguments, timeout=math.inf)):
        warn_lost(path)


def _start_idle_workers(loader: Any, seed: int) -> None:
    """Start the workers on an empty pass, because the sampler may count its passes."""
    sampler = "sampler" if loader.batch_sampler is None else "batch_sampler"
    usage = tracking.usage_of(loader)
    with libraries.replaced(loader, sampler, []), libraries.replaced(loader, "generator", None), libraries.replaced(usage, "seed", seed):
        loader._iterator = loader._get_iterator()
    loader._iterator._index_sampler = loader._index_sampler
