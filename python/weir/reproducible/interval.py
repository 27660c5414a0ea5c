"""Decide when a checkpoint is due."""

from __future__ import annotations

import re

VARIABLE = "WEIR_CHECKPOINT_EVERY"
_UNIT_SECONDS = {"s": 1, "m": 60, "h": 3600}
_COST_FACTOR = 50  # By default, training runs for this multiple of the time that the last save took.
# The default interval also grows with the running time, between these bounds.
_MIN_SECONDS, _MAX_SECONDS, _RUNNING_TIME_DIVISOR = 10, 600, 20
_ASSUMED_BYTES_PER_SECOND = 200e6  # the speed of a save until one was measured


class Interval:
    """The interval between checkpoints. All times are in seconds, on one clock.

    Args:
        setting: A number of steps, a duration such as "10m", "never", or "" for the default.
        now: The time at which training begins.
    """

    def __init__(self, setting: str, now: float) -> None:
        parsed = re.fullmatch(r"(?:([1-9]\d*)([smh]?)|never)?", setting)
        if parsed is None:
            raise ValueError(f"{VARIABLE}: {setting!r} is invalid; write a number of steps, a duration such as 10m, or never")
        number, unit = int(parsed[1] or 0), parsed[2]
        self.never = setting == "never"
        self._steps = 0 if unit else number
        self._seconds = number * _UNIT_SECONDS[unit] if unit else 0
        self._started_at = self._saved_at = now
        self.saved_step = 0
        self._cost: float | None = None

    def is_due(self, step: int, now: float, state_bytes: int) -> bool:
        """Report whether to save after a step. `state_bytes` is an estimate of the checkpoint's size."""
        if self._steps:
            return step // self._steps > self.saved_step // self._steps
        cost = self._cost or state_bytes / _ASSUMED_BYTES_PER_SECOND
        by_running_time = min((now - self._started_at) / _RUNNING_TIME_DIVISOR, _MAX_SECONDS)
        return now - self._saved_at >= (self._seconds or max(_MIN_SECONDS, by_running_time, _COST_FACTOR * cost))

    def restart(self, step: int, now: float, cost: float | None = None) -> None:
        """Begin the next interval, after a restore or after a save that took `cost`."""
        self.saved_step, self._saved_at, self._cost = step, now, cost
