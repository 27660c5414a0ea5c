"""Tensor views of the memory that is shared with the worker."""

from __future__ import annotations

import mmap
import os
import socket

import torch

from weir._task import messages, pages
from weir.training import pinning

DATATYPES = {"FP32": torch.float32, "INT32": torch.int32, "INT64": torch.int64, "BOOL": torch.bool}


class Memory:
    """A growable in-memory file."""

    def __init__(self, descriptor: int, flags: int = mmap.MAP_SHARED) -> None:
        self.descriptor, self._flags = descriptor, flags
        self.mapped: mmap.mmap | None = None

    def tensor(self, region: messages.Region, datatype: torch.dtype = torch.float32) -> torch.Tensor:
        """Return a zero-copy view of a memory region."""
        end = region["offset"] + region["bytes"]
        if region["bytes"] == 0:
            return torch.empty(0, dtype=datatype)
        if self.mapped is None or len(self.mapped) < end:
            self.mapped = mmap.mmap(self.descriptor, 0, self._flags)  # Views of the old mapping remain valid and share the same memory.
        return torch.frombuffer(self.mapped, dtype=datatype, count=region["bytes"] // datatype.itemsize, offset=region["offset"])

    def addresses(self) -> range:
        """Map the whole file, and return where it is."""
        size = os.fstat(self.descriptor).st_size
        first = self.tensor({"offset": 0, "bytes": size}, torch.uint8).data_ptr()
        return range(first, first + size)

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
        self.read_only: Memory | None = None  # mapped copy-on-write

    def share(self, request: messages.ShareRequest) -> None:
        """Map the worker's memory, replacing the previous mappings."""
        for memory in filter(None, (self.shared, self.read_only)):
            os.close(memory.descriptor)
        self.shared = self.read_only = None
        if "path" in request:
            self.shared = Memory(os.open(request["path"], os.O_RDWR | os.O_CLOEXEC))
        else:
            writable, read_only = _receive_files(request["socket"], 2)
            self.shared, self.read_only = Memory(writable), Memory(read_only, mmap.MAP_PRIVATE)
            self.read_only.addresses()  # If mapping fails now, the worker can still copy instead.
        pinning.allow(self.shared.addresses())

    def discard_writes(self) -> None:
        """Undo the module's writes to the read-only memory, which would hide later versions of the parameters."""
        if self.read_only is not None and self.read_only.mapped is not None:
            addresses = self.read_only.addresses()
            if pages.may_be_written(addresses.start, len(addresses)):
                self.read_only.mapped.madvise(mmap.MADV_DONTNEED)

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
        if region.get("shared") or region.get("read_only"):
            memory = self.shared if region.get("shared") else self.read_only
            assert memory is not None, "protocol error: shared memory was used before a share request"
            return memory
        return self.local


def _receive_files(descriptor: int, count: int) -> list[int]:
    with socket.socket(fileno=os.dup(descriptor)) as connection:
        connection.setblocking(True)  # The module may have set a default timeout, which would apply to the responses too.
        _, files, _, _ = socket.recv_fds(connection, 1, count)
    for file in files:
        os.set_inheritable(file, False)
    return files
