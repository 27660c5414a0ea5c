"""Fingerprints of tensors. They detect accidents, not forgeries.

A fingerprint consists of integer sums of a tensor's bits. Such sums are exact in any order, so the device can compute them
with any number of threads. The result is a tensor on that device, and the host need not wait for it.
"""

from __future__ import annotations

import ctypes
from collections.abc import Iterable, Iterator, Sequence

import torch

_BLOCK_WORDS = 1024
_MULTIPLIER = 0x2545F4914F6CDD1D  # odd, so that the multiplication loses no bit
_SAMPLE_TENSORS, _SAMPLE_VALUES = 6, 2048
_MAX_EXPANDED_BYTES = 64 << 20


def of(tensors: Iterable[torch.Tensor]) -> torch.Tensor:
    """Return the fingerprint of a sequence of tensors, as a 64-bit integer."""
    sums = [block for tensor in tensors for part in dense_parts(tensor) for block in _block_sums(part)]
    if not sums:
        return torch.zeros((), dtype=torch.int64, device="cpu")
    device = sums[0].device
    blocks = torch.cat([block.to(device) for block in sums])
    # Mixing in the position makes the result depend on the order of the blocks, and keeps changes from canceling.
    blocks += torch.arange(len(blocks), device=device) * _MULTIPLIER
    for _ in range(2):
        blocks ^= blocks >> 29
        blocks *= _MULTIPLIER
    return blocks.sum()


def of_sample(tensors: Sequence[torch.Tensor]) -> torch.Tensor:
    """Return the fingerprint of the first values of a few tensors."""
    return of(part.reshape(-1)[:_SAMPLE_VALUES] for tensor in sample(tensors) for part in dense_parts(tensor))


def sample(tensors: Sequence[torch.Tensor]) -> Sequence[torch.Tensor]:
    """Select a few evenly spaced tensors, starting with the last."""
    return tensors[:: -(len(tensors) // _SAMPLE_TENSORS + 1)]


def dense_parts(tensor: torch.Tensor) -> Iterator[torch.Tensor]:
    """Yield the plain tensors that hold this rank's part of a tensor, which may be sharded, quantized or sparse."""
    if hasattr(tensor, "__tensor_flatten__"):
        for name in tensor.__tensor_flatten__()[0]:
            inner = getattr(tensor, name)
            if isinstance(inner, torch.Tensor):
                yield from dense_parts(inner)
    elif tensor.is_meta or tensor.is_nested or torch.nn.parameter.is_lazy(tensor):
        return
    elif tensor.is_quantized:
        yield tensor.int_repr()
    elif tensor.is_sparse:
        yield tensor._values()
    elif tensor.layout == torch.strided:
        yield tensor.detach().as_subclass(torch.Tensor)


def bytes_of(tensor: torch.Tensor) -> torch.Tensor:
    """Return the bytes of a dense tensor in row-major order. They are a view if the tensor is contiguous."""
    dense = tensor.detach().resolve_conj().contiguous()
    return dense.as_strided((dense.numel(),), (1,)).view(torch.uint8)


def has_memory(tensor: torch.Tensor) -> bool:
    """Report whether a dense tensor can be read. FSDP frees the memory of tensors that still exist."""
    return tensor.numel() == 0 or tensor.untyped_storage().nbytes() > 0


def stored_bytes(tensor: torch.Tensor) -> torch.Tensor:
    """Return bytes that change with a dense tensor. Unlike `bytes_of`, it never expands a large view beyond its memory."""
    if not has_memory(tensor):
        return torch.empty(0, dtype=torch.uint8, device="cpu")
    available = tensor.untyped_storage().nbytes()
    if tensor.nbytes > max(available, _MAX_EXPANDED_BYTES):
        return bytes_of(tensor.as_strided((available // tensor.itemsize,), (1,), 0))
    return bytes_of(tensor)


def memory(content: torch.Tensor) -> memoryview:
    """Return the memory of a tensor of bytes on the CPU. The caller keeps the tensor alive."""
    if len(content) == 0:
        return memoryview(bytearray())
    return memoryview((ctypes.c_ubyte * len(content)).from_address(content.data_ptr())).cast("B")


def _block_sums(tensor: torch.Tensor) -> Iterator[torch.Tensor]:
    content = bytes_of(tensor)
    if len(content) == 0:
        return
    if len(content) % 8 or content.storage_offset() % 8:
        content = torch.cat([content, content.new_zeros(-len(content) % 8)])
    words = content.view(torch.int64)
    whole = len(words) - len(words) % _BLOCK_WORDS
    if whole > 0:
        yield words[:whole].view(-1, _BLOCK_WORDS).sum(1)
    if whole < len(words):
        yield words[whole:]
