"""Tensor views of the memory that is shared with the worker."""

from __future__ import annotations

import mmap
import os

import torch

from weir import messages

DATATYPES = {"FP32": torch.float32, "INT32": torch.int32, "INT64": torch.int64, "BOOL": torch.bool}


class Memory:
    """A growable in-memory file."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self.mapped: mmap.mmap | None = None

    def tensor(self, region: messages.Region, datatype: torch.dtype = torch.float32) -> torch.Tensor:
        """Return a zero-copy view of a memory region."""
        end = region["offset"] + region["bytes"]
        if region["bytes"] == 0:
            return torch.empty(0, dtype=datatype)
        if self.mapped is None or len(self.mapped) < end:
            self.mapped = mmap.mmap(self.descriptor, 0)  # Views of the old mapping remain valid and share the same memory.
        return torch.frombuffer(self.mapped, dtype=datatype, count=region["bytes"] // datatype.itemsize, offset=region["offset"])

    def write(self, tensors: list[torch.Tensor]) -> int:
        """Write tensors from offset 0 and return their size in bytes."""
        size = sum(tensor.numel() for tensor in tensors) * 4
        if os.fstat(self.descriptor).st_size < size:
            os.ftruncate(self.descriptor, size)
        offset = 0
        for tensor in tensors:
            region: messages.Region = {"offset": offset, "bytes": tensor.numel() * 4}
            self.tensor(region).copy_(tensor.reshape(-1))
            offset += region["bytes"]
        return size

    def write_bytes(self, content: bytes) -> None:
        """Write bytes at offset 0."""
        os.pwrite(self.descriptor, content, 0)


class Regions:
    """Resolves the regions that requests refer to, in this process's memory or in the worker's."""

    def __init__(self, descriptor: int) -> None:
        self.local = Memory(descriptor)
        self.shared: Memory | None = None

    def share(self, path: str) -> None:
        """Map the worker's memory, replacing the previous mapping."""
        if self.shared is not None:
            os.close(self.shared.descriptor)
        self.shared = Memory(os.open(path, os.O_RDWR | os.O_CLOEXEC))

    def values(self, region: messages.Region) -> torch.Tensor:
        """Return a region as float32 values."""
        return self._memory_of(region).tensor(region)

    def tensor(self, tensor: messages.Tensor) -> torch.Tensor:
        """Return a tensor with its datatype and shape."""
        return self._memory_of(tensor).tensor(tensor, DATATYPES[tensor["datatype"]]).view(tensor["shape"])

    def content(self, region: messages.Region) -> bytes:
        """Return a copy of a region."""
        return os.pread(self._memory_of(region).descriptor, region["bytes"], region["offset"])

    def _memory_of(self, region: messages.Region) -> Memory:
        if region.get("shared"):
            assert self.shared is not None, "protocol error: shared memory was used before a share request"
            return self.shared
        return self.local
