"""The position of a loop within its batches.

A loader's position is spread over its sampler, its workers and their random states. Instead of saving these, a restart
returns to the state in which the pass began, and draws the finished batches again. Where it can, the package `loaders`
keeps them from being loaded.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import torch
from torch.utils.data import DataLoader

from weir._shared import usercode
from weir._task import randomness
from weir.reproducible import progress
from weir.reproducible.failures import RestoreError
from weir.reproducible.introspection import module_of
from weir.reproducible.loaders import persistent, skipping, tracking
from weir.reproducible.parts import is_stateful
from weir.reproducible.records import PassStart, RandomStates, SavedPosition

# Training steps draw random numbers between two fetches, which a replay does not. The generators are therefore set before
# the fetches that matter: the first, which shuffles; the last few, because a loader may fetch ahead; and those in which
# a loader within the source has begun one of its last passes, as under an endless stream.
_LOOKAHEAD = 4
_MAX_PASSES, _MAX_LOADERS = 3, 16
# The attributes through which loaders and their wrappers refer to their components, and those that select a pass's order.
_COMPONENTS = ("base_dataloader", "batch_sampler", "collate_fn", "data_collator", "dataset", "iterable", "sampler", "transform")
_COUNTERS = ("epoch", "iteration")
_MAX_DEPTH = 5


class Position:
    """One pass over some loaders. Create it just before their iterators.

    Args:
        sources: The loaders or other iterables.
        generators: Further generators from which they may draw, by name.
        saved: The result of `state_dict` from which the pass resumes.
    """

    def __init__(self, sources: list[object], generators: Mapping[str, object], saved: SavedPosition | None) -> None:
        self.components = dict(found for i, source in enumerate(sources) for found in _components(f"loader {i}", source, 0))
        self.index = 0  # of the item that is being fetched or processed
        self._other_generators = generators
        self._marks: dict[int, RandomStates] = {}  # the states of the generators before a fetch, by index
        self._fetching: int | None = None  # the index of the fetch in progress
        self._passes: dict[int, list[int]] = {}  # the fetches in which a loader has begun its last passes, by its id
        self._may_load = not all(type(source) is range for source in sources)
        # A checkpoint of release 1.1.0 has neither workers nor targets.
        self._saved_workers = saved.get("workers", {}) if saved else {}
        targets = saved.get("targets", {}) if saved else {}
        persistent.end_setup()
        if saved is None:
            self._start = self._capture_start()
        else:
            self._start, self._marks, self.index = saved["start"], saved["marks"], saved["index"]
            self._restore_start()
        self._progress_at_start = persistent.progress()
        loaders = enumerate(map(skipping.loader_of, sources))
        self._skippers = {i: skipping.Skipper(loader, targets.get(i)) for i, loader in loaders if loader is not None}
        tracking.observe_passes(self)

    def state_dict(self) -> SavedPosition:
        targets = {i: skipper.capture() for i, skipper in self._skippers.items()}
        return {"start": self._start, "marks": self._marks, "index": self.index, "targets": targets, "workers": persistent.capture()}

    def mark(self) -> None:
        """Record the generators before the fetch of the item at `index`."""
        self._marks[self.index] = self._random_states()
        self._fetching = self.index
        kept = {0, *(index + later for indices in list(self._passes.values()) for index in indices for later in (0, 1))}
        self._marks = {index: mark for index, mark in self._marks.items() if index in kept or index > self.index - _LOOKAHEAD}

    def end_fetch(self) -> None:
        """Note that further passes, as for validation, do not produce this loop's items."""
        self._fetching = None

    def note_pass(self, loader: object) -> None:
        if self._fetching is not None:
            self._passes[id(loader)] = [*self._passes.pop(id(loader), ()), self._fetching][-_MAX_PASSES:]
            if len(self._passes) > _MAX_LOADERS:
                del self._passes[next(iter(self._passes))]

    def replay(self, fetch: Callable[[], object]) -> None:
        """Fetch and discard the items before `index`."""
        for index in progress.replayed(self.index):
            if index in self._marks:
                self._set_random_states(self._marks[index])
            self._fetching = index
            try:
                fetch()
            except StopIteration:
                raise RestoreError(f"the data ends after {index} batches, but had {self.index} before the restart") from None
        for skipper in self._skippers.values():
            skipper.end_skipping()

    def restore_other_workers(self) -> None:
        """Restore the persistent workers that the replay has not used, such as those for validation."""
        now = persistent.progress()
        if self._saved_workers.keys() - now.keys():
            persistent.warn_lost("the workers of a loader that the loop has created")
        unused = {name for name in now if now[name] == self._progress_at_start.get(name, (0, 0))}
        persistent.restore({name: saved for name, saved in self._saved_workers.items() if name in unused})

    def return_to_mark(self) -> None:
        """Set the generators for the fetch of the item at `index`."""
        self._set_random_states(self._marks[self.index])
        self._fetching = self.index

    def _attributes(self) -> Iterator[tuple[str, str, object]]:
        for path, component in self.components.items():
            for name, value in getattr(component, "__dict__", {}).items():
                yield path, name, value

    def _generators(self) -> dict[str, object]:
        own = {f"{path}.{name}": value for path, name, value in self._attributes() if randomness.is_generator(value)}
        return {**randomness.global_generators(), **self._other_generators, **own}

    def _random_states(self) -> RandomStates:
        return {name: randomness.get_state(generator) for name, generator in self._generators().items()}

    def _set_random_states(self, states: Mapping[str, object]) -> None:
        for name, generator in self._generators().items():
            if name in states:
                randomness.set_state(generator, states[name])

    def _capture_start(self) -> PassStart:
        attributes = list(self._attributes())
        return {
            "random": self._random_states(),
            "counters": [(path, name, value) for path, name, value in attributes if name in _COUNTERS and type(value) is int],
            "generators": [(path, name, str(value.device)) for path, name, value in attributes if type(value) is torch.Generator],
            "persistent": [path for path, component in self.components.items() if _has_running_workers(component)],
            "workers": persistent.capture() if self._may_load else {},
            "own": {path: copy.deepcopy(component.state_dict()) for path, component in self.components.items() if _is_reader(component)},
        }

    def _restore_start(self) -> None:
        persistent.restore(self._start.get("workers", {}))
        if self._start["persistent"] and "workers" not in self._start:
            persistent.warn_lost("the random state of workers from release 1.1.0")
        for path in self._start["persistent"]:  # Starting workers draws a random number, and reusing them does not.
            if not _has_running_workers(self.components[path]):
                iter(self.components[path])
        for path, name, value in self._start["counters"]:
            vars(self.components[path])[name] = value
        for path, name, device in self._start["generators"]:
            if vars(self.components[path]).get(name) is None:  # The component creates it on first use.
                vars(self.components[path])[name] = torch.Generator(device)
        for path, state in self._start["own"].items():
            self.components[path].load_state_dict(copy.deepcopy(state))
        self._set_random_states(self._start["random"])


def _is_reader(component: object) -> bool:
    """Report whether a component is the script's own reader, whose pass may continue where the previous one ended."""
    is_users = usercode.is_users(module_of(type(component)))
    return is_stateful(component) and is_users and not isinstance(component, (DataLoader, torch.nn.Module))


def _has_running_workers(component: object) -> bool:
    return isinstance(component, DataLoader) and component.persistent_workers and vars(component).get("_iterator") is not None


def _components(path: str, item: object, depth: int) -> Iterator[tuple[str, Any]]:
    yield path, item
    for name in _COMPONENTS if depth < _MAX_DEPTH else ():
        inner = getattr(item, "__dict__", {}).get(name)
        if inner is not None:
            yield from _components(f"{path}.{name}", inner, depth + 1)
