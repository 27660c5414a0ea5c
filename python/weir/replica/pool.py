"""Store a kept object's copies of the model's tensors, such as a moving average, at the cost of one value per element."""

from __future__ import annotations

import io
import pickle
from collections.abc import Callable, Iterable
from typing import Any

import numpy as np
import torch

from weir._task.optimizers import Values

_MIN_VALUES = 1 << 14  # Smaller tensors are cheap enough to store in the pickle.
_EXTRA_CAPACITY = 1 << 16  # The pickle would have had room for as many bytes again, which other parts of the state may use.
_DTYPES = (torch.float32, torch.float16, torch.bfloat16)  # float32 represents their values exactly


def _pooled(index: int, first: int | None, dtype: torch.dtype, shape: tuple[int, ...]) -> torch.Tensor:
    """Stand for a tensor in a pickle. `Pool.load` replaces this function."""
    raise pickle.UnpicklingError("the tensor is stored outside the pickle")


class Pool:
    """The tensors that a pickle refers to, which are stored consecutively in summed values of the parameter vector.

    A tensor that no longer fits, such as a temporary second copy of the model, is omitted, as is a large one that is not
    finite. Each replica then keeps its own, and a restart loses it.
    """

    def __init__(self, model: Iterable[torch.Tensor]) -> None:
        self._shapes = {tuple(tensor.shape) for tensor in model if not torch.nn.parameter.is_lazy(tensor)}
        self._tensors: list[tuple[int | None, torch.Tensor]] = []  # the tensors of the latest pickle, with their offsets
        self._used = 0
        self.size = 0  # the number of values
        self.extra_capacity = 0  # the number of values to add to the pickle's capacity
        self.has_omitted = False  # whether the latest loaded pickle has omitted a tensor

    def reserve(self, dump: Callable[[], object]) -> None:
        """Set the size to that of the tensors that `dump` adds."""
        self.size = 1 << 62
        dump()
        self.size = self._used if self._used >= _MIN_VALUES else 0
        self.extra_capacity = min(4 * self.size, _EXTRA_CAPACITY)
        self.clear()

    def clear(self) -> None:
        """Begin a pickle."""
        self._tensors, self._used = [], 0

    def add(self, tensor: torch.Tensor) -> tuple[Any, ...] | None:
        """Return what a pickle has in place of a tensor, or None if it must have the content."""
        shape = tuple(tensor.shape)
        if tensor.dtype not in _DTYPES or tensor.layout != torch.strided or shape not in self._shapes or tensor.numel() < 2:
            return None
        tensor, first = tensor.detach(), None
        is_finite = all(bound.isfinite() for bound in tensor.aminmax())
        if not is_finite and tensor.numel() < _MIN_VALUES:
            return None
        if is_finite and self._used + tensor.numel() <= self.size:
            first = self._used
            self._used += tensor.numel()
        self._tensors.append((first, tensor))
        return _pooled, (len(self._tensors) - 1, first, tensor.dtype, shape)

    def write(self, values: Values) -> None:
        """Copy the tensors of the latest pickle to `values`."""
        for first, tensor in self._tensors:
            if first is not None:
                _view(values, first, tensor.shape).copy_(tensor)

    def copy(self) -> Values:
        """Return the values of the tensors of the latest pickle."""
        values = np.zeros(self.size, np.float32)
        self.write(values)
        return values

    def matches(self, values: Values) -> bool:
        """Report whether `values` has the tensors of the latest pickle."""
        return all(first is None or torch.equal(_view(values, first, own.shape), own.cpu().float()) for first, own in self._tensors)

    def load(self, dumped: bytes, values: Values | None) -> dict[str, Any]:
        """Unpickle a state with copies of the tensors in `values`. Without them, it has those of the latest pickle."""

        def tensor(index: int, first: int | None, dtype: torch.dtype, shape: tuple[int, ...]) -> torch.Tensor:
            if values is not None and first is not None:
                return _view(values, first, shape).to(dtype, copy=True)
            self.has_omitted = True
            if index < len(self._tensors) and self._tensors[index][1].shape == shape:
                return self._tensors[index][1]
            return torch.zeros(shape, dtype=dtype)

        class Unpickler(pickle.Unpickler):
            def find_class(self, module: str, name: str) -> Any:
                return tensor if (module, name) == (__name__, _pooled.__name__) else super().find_class(module, name)

        self.has_omitted = False
        state: dict[str, Any] = Unpickler(io.BytesIO(dumped)).load()
        return state


def _view(values: Values, first: int, shape: tuple[int, ...]) -> torch.Tensor:
    return torch.from_numpy(values[first:][: torch.Size(shape).numel()]).view(shape)
