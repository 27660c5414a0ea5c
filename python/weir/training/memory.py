"""Tensor views of the memory that is shared with the worker."""

from __future__ import annotations

import mmap
import os
from collections.abc import Mapping
from typing import Any

import torch

DATATYPES = {"FP32": torch.float32, "INT32": torch.int32, "INT64": torch.int64, "BOOL": torch.bool}


class Memory:
    """A growable in-memory file."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self.mapped: mmap.mmap | None = None

    def tensor(self, place: Mapping[str, Any], datatype: torch.dtype = torch.float32) -> torch.Tensor:
        """Return a zero-copy view of a memory region."""
        end = place["offset"] + place["bytes"]
        if place["bytes"] == 0:
            return torch.empty(0, dtype=datatype)
        if self.mapped is None or len(self.mapped) < end:
            self.mapped = mmap.mmap(self.descriptor, 0)  # Views of the old mapping remain valid and share the same memory.
        return torch.frombuffer(self.mapped, dtype=datatype, count=place["bytes"] // datatype.itemsize, offset=place["offset"])

    def write(self, tensors: list[torch.Tensor]) -> int:
        """Write tensors from offset 0 and return their size in bytes."""
        size = sum(tensor.numel() for tensor in tensors) * 4
        if os.fstat(self.descriptor).st_size < size:
            os.ftruncate(self.descriptor, size)
        at = 0
        for tensor in tensors:
            place = {"offset": at, "bytes": tensor.numel() * 4}
            self.tensor(place).copy_(tensor.reshape(-1))
            at += place["bytes"]
        return size

    def write_bytes(self, content: bytes) -> None:
        """Write bytes at offset 0."""
        os.pwrite(self.descriptor, content, 0)


class Places:
    """Resolves the regions that requests refer to, in this process's memory or in the worker's."""

    def __init__(self, descriptor: int) -> None:
        self.own = Memory(descriptor)
        self.shared: Memory | None = None

    def share(self, path: str) -> None:
        """Map the worker's memory, replacing the previous mapping."""
        if self.shared is not None:
            os.close(self.shared.descriptor)
        self.shared = Memory(os.open(path, os.O_RDWR | os.O_CLOEXEC))

    def values(self, place: Mapping[str, Any]) -> torch.Tensor:
        """Return a region as float32 values."""
        return self._of(place).tensor(place)

    def tensor(self, tensor: Mapping[str, Any]) -> torch.Tensor:
        """Return a tensor with its datatype and shape."""
        return self._of(tensor).tensor(tensor, DATATYPES[tensor["datatype"]]).view(tensor["shape"])

    def _of(self, place: Mapping[str, Any]) -> Memory:
        if place.get("shared"):
            assert self.shared is not None, "protocol error: shared memory was used before a share request"
            return self.shared
        return self.own
