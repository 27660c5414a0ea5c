"""Pin the worker's vectors, so that a GPU reads and writes them without a copy on the CPU."""

from __future__ import annotations

import contextlib
from typing import Any

import torch

_allowed = range(0)
_pinned: dict[int, torch.Tensor] = {}  # by address; a tensor keeps its memory mapped


def allow(addresses: range) -> None:
    """Unpin all vectors, and name the shared mapping in which vectors may be pinned. Each must have its pages to itself."""
    global _allowed  # noqa: PLW0603
    _allowed = addresses
    for address in _pinned:
        _runtime().cudaHostUnregister(address)
    _pinned.clear()


def pin(vector: torch.Tensor) -> bool:
    """Pin a vector if that is possible, and report whether it is pinned."""
    global _allowed  # noqa: PLW0603
    address = vector.data_ptr()
    if address in _allowed and address not in _pinned:
        if int(_runtime().cudaHostRegister(address, vector.nbytes, 0)) == 0:
            _pinned[address] = vector
        else:
            _allowed = range(0)
            with contextlib.suppress(RuntimeError):  # CUDA reports the error once more, after the next kernel.
                torch.ones(1, device="cuda")
    return address in _pinned


def _runtime() -> Any:
    return torch.cuda.cudart()
