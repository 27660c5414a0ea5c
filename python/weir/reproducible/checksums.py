"""Checksums that tell whether tensors are equal, computed on their own device. They detect accidents, not forgeries.

Each block of 8 KiB gives two dot products with fixed pseudorandom factors, modulo 2**64: one of its words, and one of their
upper halves. Any difference shows in the low 32 bits of some term, so the chance of a collision is below 2**-31 for every
block that differs. The first product alone could not tell a tensor of doubles from its negation.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
from collections.abc import Iterator

import torch

from weir.reproducible import fingerprint

_BLOCK_WORDS = 1024
_CPU_BLOCKS, _GPU_BLOCKS = 64, 2048  # per operation; on a CPU, they stay in the cache

_known: dict[object, tuple[torch.Tensor, str]] | None = None  # Each entry retains its tensor, so that no address is reused.


@contextlib.contextmanager
def remembered() -> Iterator[None]:
    """Read each tensor only once, within a context in which none changes after it was read."""
    global _known
    _known = {}
    try:
        yield
    finally:
        _known = None


def of(tensor: torch.Tensor) -> str:
    """Return the checksum of a dense tensor's bytes in row-major order."""
    known = {} if _known is None else _known
    key = tensor.device, tensor.data_ptr(), tensor.dtype, tensor.shape, tensor.stride(), tensor.is_conj()
    if key not in known:
        known[key] = tensor, of_bytes(fingerprint.bytes_of(tensor))
    return known[key][1]


def of_bytes(content: torch.Tensor) -> str:
    """Return the checksum of a tensor of bytes."""
    whole = len(content) - len(content) % (8 * _BLOCK_WORDS)
    parts = [content[whole:].cpu()]
    if whole > 0:
        blocks = content[:whole].view(-1, 8 * _BLOCK_WORDS)
        parts.append(_products(blocks).cpu().view(-1).view(torch.uint8))
    checksum = hashlib.blake2b(len(content).to_bytes(8, "little"), digest_size=16)
    for part in parts:
        checksum.update(fingerprint.memory(part))
    return checksum.hexdigest()


def _products(blocks: torch.Tensor) -> torch.Tensor:
    """Return both products of each block. Temporary tensors within the loop would fragment the heap to the size of the input."""
    count = min(_CPU_BLOCKS if blocks.is_cpu else _GPU_BLOCKS, len(blocks))
    factors = _factors(blocks.device)
    products, scratch = factors.new_empty(2, len(blocks)), factors.new_empty(count, _BLOCK_WORDS)
    for part, of_words, of_halves in zip(blocks.split(count), products[0].split(count), products[1].split(count), strict=True):
        scratch = scratch[: len(part)]
        words = (scratch.view(torch.uint8).copy_(part) if part.storage_offset() % 8 else part).view(torch.int64)
        _multiply(words, factors, of_words)
        _multiply(torch.bitwise_right_shift(words, 32, out=scratch), factors, of_halves)
    return products


def _multiply(matrix: torch.Tensor, vector: torch.Tensor, out: torch.Tensor) -> None:
    if matrix.is_cpu:
        torch.mv(matrix, vector, out=out)
    else:  # A GPU has no matrix product of integers.
        out.copy_((matrix * vector).sum(1))


@functools.cache
def _factors(device: torch.device) -> torch.Tensor:
    noise = hashlib.shake_128(b"weir").digest(8 * _BLOCK_WORDS)
    return (torch.frombuffer(bytearray(noise), dtype=torch.int64) | 1).to(device)
