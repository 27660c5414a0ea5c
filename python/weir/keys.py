"""A key-value store of arrays that all replicas share, modeled on MXNet's KVStore."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np

from weir._task.gang import Gang, Tensor, gang
from weir._task.optimizers import NOT_PUSHED, REPLACE, Values, check

Key = int | str


class KeyValue:
    """A store of float32 arrays by key. In each step, the servers sum the replicas' pushes and update the values.

    Keys and values can be lists. Values are NumPy arrays or PyTorch tensors. `priority` arguments are ignored.

    Example:
        kv = weir.kv()
        kv.init("w", numpy.zeros(10))
        kv.set_optimizer("adam", learning_rate=0.01)  # without an optimizer, the sum replaces the value
        for step in kv.steps(1000):
            kv.push("w", gradient(kv.pull("w"), step, kv.rank))
    """

    def __init__(self) -> None:
        self._gang: Gang = gang()
        self._initial: dict[str, Values] = {}
        self._spans: dict[str, slice] = {}  # each key's range in the gang's vector; empty before the first step
        self._exhausted = False  # whether a loop has ended without a break
        self._pushed: set[str] = set()
        self._exchanged = False  # whether this step's pushes have been sent
        self._rolled_back = False  # whether the response to the pushes had an earlier version
        self._optimizer: dict[str, Any] = {"name": REPLACE, "rate": 1.0}

    @property
    def rank(self) -> int:
        """The rank of this replica, starting at 0."""
        return self._gang.rank

    @property
    def num_workers(self) -> int:
        """The number of replicas."""
        return self._gang.size

    def init(self, key: Key | Sequence[Key], value: Any) -> None:
        """Set a key's initial value. The values of replica 0 are used for all replicas.

        Raises:
            KeyError: The key is already initialized.
            RuntimeError: The loop has started.
        """
        if self._spans:
            raise RuntimeError("kv.init: the training loop has already started; initialize all keys before the first step")
        for name, item in _pairs(key, value):
            if name in self._initial:
                raise KeyError(f"key {name}: already initialized")
            self._initial[name] = _array(item).copy()

    def set_optimizer(self, name: str, *, learning_rate: float, **settings: Any) -> None:
        """Set the optimizer that the servers apply to the sum of the pushed values.

        Args:
            name: One of `sgd`, `momentum`, `adagrad`, `adam` and `ftrl`.
            learning_rate: The learning rate.
            **settings: Other optimizer settings, named as in workflows.

        Raises:
            RuntimeError: The loop has started.
        """
        if self._spans:
            raise RuntimeError("kv.set_optimizer: the training loop has already started; set the optimizer before the first step")
        self._optimizer = check(name, learning_rate, settings)

    def steps(self, count: int) -> Iterator[int]:
        """Yield the numbers of the remaining steps, up to `count`. Within a step, push before pulling the new values."""
        if not self._spans:
            self._join(count)
        elif count <= self._gang.version and self._exhausted:
            raise RuntimeError(f"kv.steps: a second loop began after all {count} steps had run; write one loop with the total number")
        while self._gang.version < min(count, self._gang.stop):
            self._exchanged = False
            self._gang.begin_step()
            yield self._gang.version
            self.barrier()
            if self._rolled_back:
                self._gang.restore_files()
        self._exhausted = True

    def push(self, key: Key | Sequence[Key], value: Any, priority: int = 0) -> None:
        """Add a value to this step's sum for a key. Several arrays for one key are summed.

        Raises:
            RuntimeError: The loop has not started, or this step's values were already exchanged.
            ValueError: The shape differs from that of the initial value.
        """
        if not self._spans:
            raise RuntimeError("kv.push: called outside a step; write the loop as 'for step in kv.steps(1000):'")
        if self._exchanged:
            raise RuntimeError("kv.push: this step's values were already exchanged; push all keys before pulling the new values")
        for name, item in _pairs(key, value):
            span, shape = self._span(name), self._initial[name].shape
            for part in item if isinstance(item, (list, tuple)) else [item]:
                array = _array(part)
                if array.shape != shape:
                    raise ValueError(f"key {name}: expected shape {shape}, got {array.shape}")
                # Adding 0 turns -0, which means "not pushed", into +0.
                self._gang.gradient[span] += array.reshape(-1) + np.float32(0)
            self._pushed.add(name)

    def pull(self, key: Key | Sequence[Key], out: Any = None, priority: int = 0) -> Any:
        """Return the value of a key, or a list of values for a list of keys. After a push, wait for all replicas.

        Args:
            key: A key or a list of keys.
            out: Arrays or tensors to copy the values into.
        """
        if self._pushed:
            self.barrier()
        found = []
        for name, target in _pairs(key, out if out is not None else [None] * len(_keys(key)) if _is_list(key) else None):
            value = self._value(name)
            for each in target if isinstance(target, (list, tuple)) else [target]:
                _copy_into(each, value)
            found.append(value.copy())
        return found if _is_list(key) else found[0]

    def row_sparse_pull(self, key: Key, row_ids: Any, out: Any = None, priority: int = 0) -> Any:
        """Return the rows `row_ids` of a key's value, in that order, and copy them into `out` if it is given."""
        rows: Values = self.pull(key)[np.asarray(row_ids, np.int64)]
        _copy_into(out, rows)
        return rows

    def barrier(self) -> None:
        """Finish this step's pushes and wait for all other replicas to do the same."""
        if not self._spans or self._exchanged:
            return
        expected = self._gang.version + 1
        self._gang.step(1 if self.rank == 0 else 0, float("nan"))  # A total weight of 1 makes the servers' mean a sum.
        self._rolled_back = self._gang.version != expected
        self._clear()
        self._pushed.clear()
        self._exchanged = True

    def _join(self, steps: int) -> None:
        if not self._initial:
            raise RuntimeError("kv.steps: no keys are initialized; call kv.init first")
        self._initial = dict(sorted(self._initial.items()))
        start = [value.reshape(-1) for value in self._initial.values()]
        np.concatenate(start, out=self._gang.allocate(sum(value.size for value in start)))
        self._gang.join([Tensor(name, value.shape) for name, value in self._initial.items()], self._optimizer, steps)
        self._clear()
        first = 0
        for name, value in self._initial.items():
            self._spans[name] = slice(first, first + value.size)
            first += value.size

    def _clear(self) -> None:
        self._gang.gradient[:] = NOT_PUSHED if self._optimizer["name"] == REPLACE else 0

    def _span(self, name: str) -> slice:
        if name not in self._initial:
            raise KeyError(f"key {name}: not initialized; call kv.init first")
        return self._spans[name]

    def _value(self, name: str) -> Values:
        if not self._spans and name in self._initial:
            return self._initial[name]
        return self._gang.values[self._span(name)].reshape(self._initial[name].shape)


def kv() -> KeyValue:
    """Return the key-value store that the replicas of a `replicate` step share. Elsewhere the store is local."""
    return KeyValue()


def _is_list(key: Any) -> bool:
    return isinstance(key, (list, tuple))


def _keys(key: Any) -> list[str]:
    return [str(item) for item in key] if _is_list(key) else [str(key)]


def _pairs(key: Any, value: Any) -> list[tuple[str, Any]]:
    if not _is_list(key):
        return [(str(key), value)]
    if not isinstance(value, (list, tuple)) or len(value) != len(key):
        raise ValueError(f"expected a list of {len(key)} values, one per key")
    return list(zip(_keys(key), value, strict=True))


def _array(value: Any) -> Values:
    if hasattr(value, "detach"):  # a PyTorch tensor
        value = value.detach().cpu().numpy()
    return np.asarray(value, np.float32)


def _copy_into(out: Any, value: Values) -> None:
    if out is None:
        return
    if hasattr(out, "detach"):
        import torch

        out.detach().copy_(torch.from_numpy(value.copy()))
    else:
        out[...] = value
