"""Measure the time that copies of parameters and gradients take, so that a profile can tell it from computation."""

from __future__ import annotations

import time


class Stopwatch:
    """A context manager that adds up the time within it. It cannot be nested."""

    def __init__(self) -> None:
        self._seconds = self._start = 0.0

    def __enter__(self) -> None:
        self._start = time.perf_counter()

    def __exit__(self, *_: object) -> None:
        self._seconds += time.perf_counter() - self._start

    def take(self) -> float:
        """Return the seconds since the last call."""
        seconds, self._seconds = self._seconds, 0.0
        return seconds


stopwatch = Stopwatch()
