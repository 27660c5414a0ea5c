"""Call the `History` of each worker through the loader's own queues, which order the calls among the batches."""

from __future__ import annotations

import collections
import pickle
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from torch.utils.data import get_worker_info

from weir.reproducible.loaders.history import History

_TIMEOUT_SECONDS = 30.0  # A worker may wait for something that only further training provides.
_POLL_SECONDS = 1.0

_history: History | None = None  # of this process, if it is a worker


class NoResponseError(Exception):
    """A worker has failed to run a call in time."""


@dataclass(frozen=True)
class _Call:
    """Takes the place of a batch's indices. It is pickled here, because a queue would move tensors to shared memory."""

    pickled: bytes


@dataclass(frozen=True)
class _Ticket:
    """Takes the place of a batch's number."""

    call: int
    worker: int


def serve(fetch: Callable[[Any, Any], object], fetcher: Any, possibly_batched_index: object) -> object:
    """Load a batch, or run a call. This wraps the method with which a worker loads."""
    global _history  # noqa: PLW0603
    worker = get_worker_info()
    if worker is not None and worker.dataset is fetcher.dataset:
        _history = _history or History(fetcher)
        if isinstance(possibly_batched_index, _Call):
            method, arguments = pickle.loads(possibly_batched_index.pickled)
            return pickle.dumps(method(_history, *arguments))
        _history.before_batch(possibly_batched_index)
    return fetch(fetcher, possibly_batched_index)


class Channel:
    """The script's end, for one iterator. It keeps no reference to that iterator, whose destructor stops the workers."""

    def __init__(self) -> None:
        self._lock = threading.RLock()  # guards the results, which a thread of the script may be reading
        self._batches: collections.deque[tuple[object, object]] = collections.deque()  # that the iterator has yet to receive
        self._responses: dict[int, object] = {}  # to the last call, by worker
        self._num_calls = 0
        self._is_calling = False

    def send(self, iterator: Any, method: Callable[..., object], arguments: Sequence[tuple[object, ...]]) -> None:
        """Make each worker call a method with its arguments, after the batches that it has been assigned."""
        self._num_calls += 1
        self._responses = {}
        for worker, (queue, own) in enumerate(zip(iterator._index_queues, arguments, strict=True)):
            queue.put((_Ticket(self._num_calls, worker), _Call(pickle.dumps((method, own)))))

    def call(
        self, iterator: Any, method: Callable[..., object], arguments: Sequence[tuple[object, ...]], timeout: float = _TIMEOUT_SECONDS
    ) -> list[Any]:
        """Like `send`, but return the results, or raise NoResponseError."""
        deadline = time.monotonic() + timeout
        with self._lock:
            self.send(iterator, method, arguments)
            self._is_calling = True
            try:
                while len(self._responses) < len(arguments) and time.monotonic() < deadline:
                    iterator._try_get_data(_POLL_SECONDS)
            finally:
                self._is_calling = False
        results = [pickle.loads(response) for _, response in sorted(self._responses.items()) if isinstance(response, bytes)]
        if len(results) < len(arguments):
            raise NoResponseError
        return results

    def receive(self, read: Callable[[], tuple[bool, Any]]) -> tuple[bool, object]:
        """Return whether there is a batch for the iterator, and that batch. During a call, only file one result of `read`."""
        with self._lock:
            while self._is_calling or not self._batches:
                has_result, result = read()
                if has_result:
                    self._file(*result)
                if self._is_calling or not has_result:
                    return False, None
            return True, self._batches.popleft()

    def put(self, task: tuple[int, object]) -> None:
        """Act as the queue of a worker that returns None for each batch."""
        self._batches.append((task[0], None))

    def _file(self, number: object, content: object) -> None:
        if not isinstance(number, _Ticket):
            self._batches.append((number, content))
        elif number.call == self._num_calls:
            self._responses[number.worker] = content
