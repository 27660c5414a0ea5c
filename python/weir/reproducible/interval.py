"""Decide when a checkpoint is due, and when the ranks vote on that."""

from __future__ import annotations

import re

from weir.reproducible import guard

VARIABLE = "WEIR_CHECKPOINT_EVERY"
_UNIT_SECONDS = {"s": 1, "m": 60, "h": 3600}
_COST_FACTOR = 50  # The default interval is this multiple of the cost of a save, which includes its upload.
_CAP_SECONDS, _CAP_COST_FACTOR = 900, 10  # The larger of these two bounds it.
# The default interval also grows with the running time, between these bounds.
_MIN_SECONDS, _MAX_SECONDS, _RUNNING_TIME_DIVISOR = 10, 600, 20
_END_COST_FACTOR, _MIN_END_SECONDS = 10, 5  # The end of a loop is saved if training took longer than both.
_ASSUMED_BYTES_PER_SECOND = 200e6  # the speed of a save until one was measured
_BASE_GRACE_SECONDS, _SLOW_BYTES_PER_SECOND = 30, 50 << 20  # as for the last checkpoint of a preempted training job
_MAX_VOTE_GRACE_SECONDS = 60  # A rank whose peer has failed may never vote again, and delays the restart by this much.
_VOTE_SECONDS, _MAX_STEPS_PER_VOTE = 0.5, 32


class SettingError(guard.ScriptError, ValueError):
    """The variable has an invalid value."""


class Interval:
    """The interval between checkpoints. All times are in seconds, on one clock.

    Args:
        setting: A number of steps, a duration such as "10m", "never", or "" for the default.
        now: The time at which training begins.

    Attributes:
        cost: How long the last save took, or 0.
        ended_at: When the end of a loop was last saved, or else when training began.
    """

    def __init__(self, setting: str, now: float) -> None:
        parsed = re.fullmatch(r"(?:([1-9]\d*)([smh]?)|never)?", setting)
        if parsed is None:
            raise SettingError(f"{VARIABLE}: {setting!r} is invalid; write a number of steps, a duration such as 10m, or never")
        number, unit = int(parsed[1] or 0), parsed[2]
        self.never = setting == "never"
        self._steps = 0 if unit else number
        self._seconds = number * _UNIT_SECONDS[unit] if unit else 0
        self._started_at = self._saved_at = self.ended_at = now
        self.saved_step = 0
        self.cost = 0.0

    def is_due(self, step: int, now: float, state_bytes: int) -> bool:
        """Report whether to save after a step. `state_bytes` is an estimate of the checkpoint's size."""
        if self._steps:
            return self.is_due_everywhere(step)
        cost = self._expected_cost(state_bytes)
        by_running_time = min((now - self._started_at) / _RUNNING_TIME_DIVISOR, _MAX_SECONDS)
        by_cost = min(_COST_FACTOR * cost, max(_CAP_SECONDS, _CAP_COST_FACTOR * cost))
        return now - self._saved_at >= (self._seconds or max(_MIN_SECONDS, by_running_time, by_cost))

    def is_due_at_end(self, now: float, state_bytes: int) -> bool:
        """Report whether to save at the end of a loop. A short job is repeated sooner than saved."""
        return self._steps > 0 or now - self.ended_at >= max(_MIN_END_SECONDS, _END_COST_FACTOR * self._expected_cost(state_bytes))

    def _expected_cost(self, state_bytes: int) -> float:
        return self.cost or state_bytes / _ASSUMED_BYTES_PER_SECOND

    def grace(self, state_bytes: int) -> int:
        """Return the time to allow for a save after a notice, which may first have to wait for an upload."""
        return int(_BASE_GRACE_SECONDS + 2 * max(self.cost, state_bytes / _SLOW_BYTES_PER_SECOND))

    def is_due_everywhere(self, step: int) -> bool:
        """Report whether a save is due by a rule that does not depend on a rank's clock."""
        return self._steps > 0 and step // self._steps > self.saved_step // self._steps

    def restart(self, step: int, now: float) -> None:
        """Begin the next interval, after a restore or a save."""
        self.saved_step, self._saved_at = step, now


class VoteSchedule:
    """Spaces the votes of a script with short steps, which a collective per step would slow down. It is equal on all ranks."""

    def __init__(self, now: float) -> None:
        self.next_step = 0
        self._stride = 1
        self._voted_at = now

    def is_late(self, now: float) -> bool:
        """Report whether this rank would have wanted to vote earlier."""
        return now - self._voted_at > _VOTE_SECONDS

    def grace(self, now: float) -> int:
        """Return the time to allow for reaching the next vote."""
        return min(int(2 * (now - self._voted_at)), _MAX_VOTE_GRACE_SECONDS)

    def advance(self, step: int, now: float, *, was_late: bool) -> None:
        """Schedule the next vote. `was_late` is the result of `is_late` on any rank."""
        self._stride = max(self._stride // 2, 1) if was_late else min(2 * self._stride, _MAX_STEPS_PER_VOTE)
        self.next_step, self._voted_at = step + self._stride, now
