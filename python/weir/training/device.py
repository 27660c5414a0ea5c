"""Move a step's tensors between the worker's shared memory and the device that computes with them.

A process has at most one device. Without one, the module computes directly in the shared memory. The device "cpu" copies
like a GPU, which lets tests cover this path on any machine.
"""

from __future__ import annotations

import copy
from collections import UserDict
from collections.abc import Mapping
from typing import Any

import torch

from weir import gpu
from weir.training.errors import UserError

current: torch.device | None = None


def select(name: str) -> None:
    """Set the device of this process, or none if the name is empty."""
    global current
    if name and (problem := gpu.problem(name)):
        raise UserError(problem)
    current = gpu.select(name) if name else None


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


class Mirror:
    """Copies of the parameter and gradient vectors on the device, so that a step needs one transfer in each direction."""

    def __init__(self, size: int, on: torch.device) -> None:
        self.parameters, self.result = (torch.empty(size, dtype=torch.float32, device=on) for _ in range(2))
        # A GPU transfers at full speed only to and from pinned memory.
        self._staging = torch.empty(size, dtype=torch.float32, pin_memory=on.type == "cuda")

    def upload(self, parameters: torch.Tensor) -> None:
        self.parameters.copy_(self._staging.copy_(parameters))

    def download(self, result: torch.Tensor) -> None:
        result.copy_(self._staging.copy_(self.result))
