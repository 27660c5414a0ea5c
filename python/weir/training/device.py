"""Move a step's tensors between the worker's shared memory and the device that computes with them.

A process has at most one device. Without one, the module computes directly in the shared memory. The device "cpu" copies
like a GPU, which lets tests cover this path on any machine.
"""

from __future__ import annotations

import copy
import functools
from collections import UserDict
from collections.abc import Mapping
from typing import Any

import torch

from weir import gpu
from weir.training import copying, pinning
from weir.training.errors import UserError

_STAGED_VALUES = 1 << 22

current: torch.device | None = None
numerics = ""  # the device's part of the numerics class; see record_numerics


def select(name: str, *, keeps_tf32: bool = False) -> None:
    """Set the device of this process, or none if the name is empty."""
    global current
    if name and (problem := gpu.problem(name)):
        raise UserError(problem)
    current = gpu.select(name, keeps_tf32=keeps_tf32) if name else None


def record_numerics(*, keeps_tf32: bool) -> None:
    """Set `numerics` from the current settings."""
    global numerics
    numerics = "" if current is None else gpu.numerics(current, keeps_tf32=keeps_tf32)


def is_mismatch(error: BaseException) -> bool:
    """Report whether PyTorch has rejected tensors for being on different devices."""
    signs = ("same device", "torch.cuda.FloatTensor", "device type tensor to numpy")
    return current is not None and any(sign in str(error) for sign in signs)


def put_function(function: Any) -> Any:
    """Move the tensors of a module or a partial function, such as the class weights of a loss, to the device."""
    if current is None:
        return function
    if isinstance(function, torch.nn.Module):
        return function.to(current)
    if isinstance(function, functools.partial):
        return functools.partial(put_function(function.func), *put(function.args), **put(function.keywords))
    return function


def put(value: Any) -> Any:
    """Copy a tensor, or the tensors in nested containers, to the device. Gradients flow back to the originals."""
    if current is None:
        return value
    if isinstance(value, torch.Tensor):
        return value.to(current, copy=True)
    if isinstance(value, torch.nn.utils.rnn.PackedSequence):  # Its batch sizes must stay on the CPU.
        return value._replace(**{name: put(getattr(value, name)) for name in ("data", "sorted_indices", "unsorted_indices")})
    if isinstance(value, UserDict):  # Modules read a tokenizer's BatchEncoding by attribute, so its type must be kept.
        moved = copy.copy(value)
        moved.data = put(value.data)
        return moved
    if isinstance(value, Mapping):
        return {key: put(item) for key, item in value.items()}
    if isinstance(value, tuple) and hasattr(value, "_make"):  # a named tuple
        return value._make(map(put, value))
    if isinstance(value, (list, tuple)):
        return type(value)(map(put, value))
    return value


def download(source: torch.Tensor, target: torch.Tensor) -> None:
    """Copy a contiguous float32 tensor from the device, through a small buffer of pinned memory."""
    staging = _staging_buffer(is_pinned=source.is_cuda)
    for part, place in zip(source.view(-1).split(len(staging)), target.view(-1).split(len(staging)), strict=True):
        place.copy_(staging[: len(part)].copy_(part))


@functools.cache
def _staging_buffer(*, is_pinned: bool) -> torch.Tensor:
    return torch.empty(_STAGED_VALUES, dtype=torch.float32, pin_memory=is_pinned)


class Mirror:
    """Copies of the parameter and gradient vectors on the device, so that a step needs one transfer in each direction."""

    def __init__(self, size: int, on: torch.device) -> None:
        self.parameters, self.result = (torch.empty(size, dtype=torch.float32, device=on) for _ in range(2))

    @functools.cached_property
    def _staging(self) -> torch.Tensor:
        """A buffer for vectors that cannot be pinned. A GPU transfers at full speed only to and from pinned memory."""
        return torch.empty(len(self.result), dtype=torch.float32, pin_memory=self.result.is_cuda)

    def upload(self, parameters: torch.Tensor) -> None:
        with copying.stopwatch:
            self.parameters.copy_(parameters if self._reaches(parameters) else self._staging.copy_(parameters))

    def download(self, result: torch.Tensor) -> None:
        if self.result.is_cuda:
            torch.cuda.synchronize()  # The rest of the backward pass is no part of the copy.
        with copying.stopwatch:
            result.copy_(self.result if self._reaches(result) else self._staging.copy_(self.result))

    def _reaches(self, vector: torch.Tensor) -> bool:
        return self.result.is_cuda and pinning.pin(vector)
