"""Keep the memory that one training step frees for the next.

By default, glibc returns each large tensor's pages to the system, which must clear them again in the next step. That can take
a quarter of a step's time.
"""

from __future__ import annotations

import ctypes
import os
import platform
import re
from pathlib import Path

# The parameters of mallopt(3), and the values that glibc arrives at by itself in a program with large allocations.
_TRIM_THRESHOLD, _MMAP_THRESHOLD, _MMAP_MAX = -1, -3, -4
_USUAL = {_TRIM_THRESHOLD: 64 << 20, _MMAP_THRESHOLD: 32 << 20, _MMAP_MAX: 65536}
_RETAINING = {_TRIM_THRESHOLD: -1, _MMAP_MAX: 0}
# A smaller model's step is too short for the check that follows it.
_MIN_ALLOWANCE = 16 << 20


class Heap:
    """Retains freed memory from the second step on, and stops for good if fragmentation costs more than `allowance` bytes."""

    def __init__(self, allowance: int) -> None:
        self._allowance = allowance
        self._is_active = allowance >= _MIN_ALLOWANCE and platform.libc_ver()[0] == "glibc" and os.access("/proc/self/status", os.R_OK)
        self._limit: int | None = None

    def end_step(self) -> None:
        if not self._is_active:
            return
        status = {name: int(size) << 10 for name, size in re.findall(r"(\w+):\s+(\d+) kB", Path("/proc/self/status").read_text("latin-1"))}
        if not status.keys() >= {"VmHWM", "VmRSS", "RssAnon"}:
            self._is_active = False
        elif self._limit is None:
            peak = status["VmHWM"] - status["VmRSS"] + status["RssAnon"]
            self._limit = peak + self._allowance
            _configure(_RETAINING)
        elif status["RssAnon"] > self._limit:
            self._is_active = False
            _configure(_USUAL)
            ctypes.CDLL(None).malloc_trim(0)


def _configure(settings: dict[int, int]) -> None:
    for parameter, value in settings.items():
        ctypes.CDLL(None).mallopt(parameter, value)
