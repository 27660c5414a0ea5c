"""Compute embedding keys and initial row values exactly as the parameter servers do."""

from __future__ import annotations

import itertools
import math
import re
import unicodedata
from collections.abc import Iterator
from functools import lru_cache

_MASK64 = 2**64 - 1
_PRIMES = (0x9E3779B185EBCA87, 0xC2B2AE3D27D4EB4F, 0x165667B19E3779F9, 0x85EBCA77C2B2AE63, 0x27D4EB2F165667C5)

MISSING = 0x9E3779B97F4A7C15
"""The hash of a missing value."""


@lru_cache(maxsize=1 << 16)
def key(category: str, value: str | None) -> int:
    """Return the key of a value. `category` is written as in the `split` operator, such as city or each(items)."""
    return _fmix64(xxh64(category.encode()) ^ (MISSING if value is None else xxh64(canonical(value).encode())))


def canonical(value: str) -> str:
    """Return the canonical spelling of a value: 7 for 7.0, and 1 for True."""
    text = unicodedata.normalize("NFC", value.strip())
    if text in ("true", "True", "TRUE"):
        return "1"
    if text in ("false", "False", "FALSE"):
        return "0"
    number = re.fullmatch(r"(-?)(0|[1-9][0-9]*|)(?:\.([0-9]*))?", text)
    if not number or not (number[2] or number[3]):
        return text
    integer, fraction = number[2] or "0", (number[3] or "").rstrip("0")
    if not fraction:
        return "0" if integer == "0" else number[1] + integer
    return f"{number[1]}{integer}.{fraction}"


def _fmix64(x: int) -> int:
    """Apply the MurmurHash3 finalizer."""
    x = (x ^ x >> 33) * 0xFF51AFD7ED558CCD & _MASK64
    x = (x ^ x >> 33) * 0xC4CEB9FE1A85EC53 & _MASK64
    return x ^ x >> 33


def _rotate_left(x: int, bits: int) -> int:
    return (x << bits | x >> 64 - bits) & _MASK64


def xxh64(data: bytes) -> int:
    """Return the hash XXH64 with the seed 0. Source: Yann Collet, the xxHash fast digest algorithm."""
    p1, p2, p3, p4, p5 = _PRIMES

    def mix(lane: int, offset: int) -> int:
        return _rotate_left(lane + int.from_bytes(data[offset : offset + 8], "little") * p2 & _MASK64, 31) * p1 & _MASK64

    offset, h = 0, p5
    if len(data) >= 32:
        lanes = [p1 + p2 & _MASK64, p2, 0, -p1 & _MASK64]
        while offset + 32 <= len(data):
            lanes = [mix(lane, offset + 8 * i) for i, lane in enumerate(lanes)]
            offset += 32
        h = sum(_rotate_left(lane, bits) for lane, bits in zip(lanes, (1, 7, 12, 18), strict=True)) & _MASK64
        for lane in lanes:
            h = ((h ^ _rotate_left(lane * p2 & _MASK64, 31) * p1 & _MASK64) * p1 + p4) & _MASK64
    h = h + len(data) & _MASK64
    while offset + 8 <= len(data):
        h = (_rotate_left(h ^ mix(0, offset), 27) * p1 + p4) & _MASK64
        offset += 8
    if offset + 4 <= len(data):
        h = (_rotate_left(h ^ int.from_bytes(data[offset : offset + 4], "little") * p1 & _MASK64, 23) * p2 + p3) & _MASK64
        offset += 4
    for byte in data[offset:]:
        h = _rotate_left(h ^ byte * p5 & _MASK64, 11) * p1 & _MASK64
    h = (h ^ h >> 33) * p2 & _MASK64
    h = (h ^ h >> 29) * p3 & _MASK64
    return h ^ h >> 32


def uniform(key: int, dimension: int, seed: int, variant: int = 0) -> list[float]:
    """Return the numbers within ±1 from which a key's row starts."""
    return list(itertools.islice(_sequence(key, seed, variant), dimension))


def normal(key: int, dimension: int, seed: int, variant: int = 0) -> list[float]:
    """Return the standard normal numbers from which a key's row starts, within rounding. Source: Marsaglia & Bray 1964."""
    sequence = _sequence(key, seed, variant)
    numbers: list[float] = []
    while len(numbers) < dimension:
        x, y = next(sequence), next(sequence)
        if 0 < (square := x * x + y * y) < 1:
            factor = math.sqrt(-2 * math.log(square) / square)
            numbers += [x * factor, y * factor]
    return numbers[:dimension]


def _sequence(key: int, seed: int, variant: int) -> Iterator[float]:
    """Yield the uniform numbers of a key from the Philox4x32-10 generator."""
    first, second, _, _ = _philox((5, 0, 0, 0), seed & 0xFFFFFFFF, seed >> 32)
    for block in itertools.count():
        for word in _philox((block, variant, key & 0xFFFFFFFF, key >> 32), first, second):
            yield (((word ^ 1 << 31) >> 8) - (1 << 23)) * 2.0**-23


def _philox(counter: tuple[int, int, int, int], key0: int, key1: int) -> tuple[int, int, int, int]:
    """Compute a Philox block. Source: Salmon, Moraes, Dror & Shaw 2011, "Parallel Random Numbers: As Easy as 1, 2, 3"."""
    a, b, c, d = counter
    for _ in range(10):
        x, y = a * 0xD2511F53, c * 0xCD9E8D57
        a, b, c, d = y >> 32 ^ b ^ key0, y & 0xFFFFFFFF, x >> 32 ^ d ^ key1, x & 0xFFFFFFFF
        key0, key1 = key0 + 0x9E3779B9 & 0xFFFFFFFF, key1 + 0xBB67AE85 & 0xFFFFFFFF
    return a, b, c, d
