"""The recent states of one process that loads batches: a worker, or the script's own process for a loader without workers."""

from __future__ import annotations

import collections
import functools
import pickle
from typing import Any, TypedDict

from weir._task import randomness
from weir.reproducible import guard
from weir.reproducible.loaders.survey import Survey, first_difference

_MAX_STATES = 68  # enough for a prefetch_factor of 64
_CHECKED_BATCHES = (2, 3)  # A check at a save alone could miss a value that alternates.


class State(TypedDict):
    generators: dict[str, object]
    numbers: dict[str, object]


class Worker(TypedDict):
    """What a new worker needs to take the place of a persistent one."""

    first_indices: bytes  # pickled
    state: State
    digests: dict[str, object]
    uncarried: str


class History:
    """Records the state before each batch, and checks that loading changes nothing else.

    The baseline is the state after the first batch, for which many datasets open files or create generators. A restart
    therefore loads that batch too.
    """

    def __init__(self, fetcher: Any) -> None:
        self._fetcher = fetcher
        self._num_batches = 0
        self._first_indices: object = None
        self._states: collections.deque[State] = collections.deque(maxlen=_MAX_STATES)
        self._uncarried = ""  # the path of a change that the states lack

    def before_batch(self, indices: object = None) -> None:
        with guard.Contained("a restart loads the finished batches again"):
            self._record(indices)
            return
        self._uncarried = "state that Weir could not read"

    def _record(self, indices: object) -> None:
        if self._num_batches == 0:
            self._first_indices = indices
        else:
            self._states.append(self._state())
        if self._num_batches in _CHECKED_BATCHES:
            self._check()
        self._num_batches += 1

    def state_before(self, num_batches: int) -> State | str:
        """Return the state before the last few batches, or the reason why it would not reproduce them."""
        self._check()
        if self._uncarried:
            return f"loading may change {self._uncarried}"
        if num_batches > len(self._states):
            return "prefetch_factor is too large"
        return self._states[-num_batches] if num_batches else self._state()

    def set_state(self, state: State) -> None:
        for path, generator in self._baseline.generators.items():
            if path in state["generators"]:
                randomness.set_state(generator, state["generators"][path])
        for path, (namespace, name) in self._baseline.numbers.items():
            if path in state["numbers"]:
                namespace[name] = state["numbers"][path]

    def save_worker(self) -> Worker | None:
        if self._num_batches == 0:
            return None
        self._check()
        indices = pickle.dumps(self._first_indices)
        return Worker(first_indices=indices, state=self._state(), digests=self._baseline.digests, uncarried=self._uncarried)

    def restore_worker(self, saved: Worker | None) -> str:
        """Continue from a result of `save_worker`, and return the path of a value that differs nevertheless, or ""."""
        if saved is None:
            return ""
        if self._num_batches == 0:
            self._fetcher.fetch(pickle.loads(saved["first_indices"]))
        lost = saved["uncarried"] or first_difference(saved["digests"], self._baseline.digests)
        # A number may be a position within the value that is lost.
        self.set_state(State(generators=saved["state"]["generators"], numbers={}) if lost else saved["state"])
        return lost

    @functools.cached_property
    def _baseline(self) -> Survey:
        return self._survey()

    def _survey(self) -> Survey:
        return Survey({"dataset": self._fetcher.dataset, "collate_fn": self._fetcher.collate_fn})

    def _check(self) -> None:
        self._uncarried = self._uncarried or self._survey().change_since(self._baseline)

    def _state(self) -> State:
        return State(
            generators={path: randomness.get_state(generator) for path, generator in self._baseline.generators.items()},
            numbers={path: namespace.get(name) for path, (namespace, name) in self._baseline.numbers.items()},
        )
