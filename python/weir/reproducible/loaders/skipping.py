"""Skip the finished batches of a pass. The sampler and the loader's wrappers run as usual, but each such batch is None."""

from __future__ import annotations

import sys
import weakref
from collections.abc import Callable
from typing import Any, TypedDict

from torch.utils.data import DataLoader

from weir.reproducible import guard, introspection, libraries
from weir.reproducible.loaders import tracking
from weir.reproducible.loaders.channel import NoResponseError
from weir.reproducible.loaders.history import History, State

_RELOADED = 2  # A wrapper may hold a batch that it has fetched ahead, and an outer loop fetches its current one again.
# The classes that pass batches on without using them, and the attributes from which they draw.
_WRAPPERS = {
    "accelerate.data_loader.DataLoaderShard": "base_dataloader",
    "tqdm.std.tqdm": "iterable",
}


class Target(TypedDict):
    """Where loading continues."""

    batch: int
    states: list[State]  # of each process that loads


def loader_of(source: object) -> object | None:
    """Return the DataLoader of a source, unless other code would receive the skipped batches."""
    owner = next((base for base in type(source).__mro__ if "__iter__" in vars(base)), object)
    if attribute := _WRAPPERS.get(introspection.name_of(owner)):
        return loader_of(vars(source).get(attribute))
    return source if owner is DataLoader else None


class Skipper:
    """Observes one pass over a loader. `target` is the result of `capture` from which the pass resumes."""

    def __init__(self, loader: Any, target: Target | str | None) -> None:
        if isinstance(target, str):
            sys.stdout.write(f"weir: the finished batches are loaded again, because {target}\n")
            target = None
        # The number of workers may follow from the CPUs of the node.
        self._target = target if target and len(target["states"]) == max(loader.num_workers, 1) else None
        self._num_workers: int = loader.num_workers
        self._iterator: Callable[[], Any] = lambda: None  # a weak reference
        self._history: History | None = None  # without workers
        self._num_batches = 0
        self._is_single_pass = True
        self._at_end: Target | str | None = None
        tracking.usage_of(loader).observer = weakref.ref(self)

    def capture(self) -> Target | str | None:
        """Return the target for a restart. If that must load all batches again, return the reason, or None."""
        batch, iterator = self._num_batches - _RELOADED, self._iterator()
        if not self._is_single_pass or not self._is_after_first(batch):
            return None
        if self._history:
            states: list[Any] = [self._history.state_before(_RELOADED)]
        elif iterator is None or iterator._shutdown:
            return self._at_end
        else:
            assigned = [number % self._num_workers for number in range(batch, iterator._send_idx)]
            counts = [(assigned.count(worker),) for worker in range(self._num_workers)]
            try:
                states = iterator._weir_link.channel.call(iterator, History.state_before, counts)
            except NoResponseError:
                return "a worker did not respond at the save"
        reasons = [state for state in states if isinstance(state, str)]
        return reasons[0] if reasons else Target(batch=batch, states=states)

    def end_skipping(self) -> None:
        self._target = None

    def next_batch(self, load: Callable[[Any], object], iterator: Any) -> object:
        if self._num_batches == 0:
            self._iterator = weakref.ref(iterator)
        if iterator is not self._iterator() or iterator._num_yielded != self._num_batches:
            self._is_single_pass = False  # The loader is cycled, or the loop also evaluates on it.
        if not self._is_single_pass:
            return load(iterator)
        if self._num_workers == 0:
            batch = self._load_here(load, iterator)
        else:
            if iterator._send_idx == self._num_batches and not iterator._persistent_workers:  # The workers are about to exit.
                with guard.Contained(guard.CHECKPOINTS):
                    self._at_end = self.capture()
            batch = load(iterator)
        self._num_batches += 1
        return batch

    def assign_batch(self, assign: Callable[[Any], None], iterator: Any) -> None:
        channel = iterator._weir_link.channel
        if self._is_skipped(iterator._send_idx):
            with libraries.replaced(iterator, "_index_queues", [channel] * self._num_workers):
                assign(iterator)
            return
        if self._target and iterator._send_idx == self._target["batch"]:
            channel.send(iterator, History.set_state, [(state,) for state in self._target["states"]])
        assign(iterator)

    def _load_here(self, load: Callable[[Any], object], iterator: Any) -> object:
        history = self._history = self._history or History(iterator._dataset_fetcher)
        indices = iterator._next_index()
        if self._is_skipped(self._num_batches):
            return None
        if self._target and self._num_batches == self._target["batch"]:
            history.set_state(self._target["states"][0])
        history.before_batch()
        with libraries.replaced(iterator, "_next_index", lambda: indices):
            return load(iterator)

    def _is_skipped(self, batch: int) -> bool:
        return self._target is not None and self._is_after_first(batch) and batch < self._target["batch"]

    def _is_after_first(self, batch: int) -> bool:
        """Report whether every process has loaded a batch before this one."""
        return batch >= max(self._num_workers, 1)
