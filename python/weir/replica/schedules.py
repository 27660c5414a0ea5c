"""Find the length of a learning rate schedule."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any


def any_lasts(schedulers: Iterable[Any], steps: int, completed: int) -> bool:
    """Report whether a schedule of `steps` steps has advanced with each of the `completed` steps so far."""
    return any(
        completed > 2 and abs(getattr(scheduler, "last_epoch", 0) - completed) <= 1 and steps in _lengths(scheduler)
        for scheduler in schedulers
    )


def _lengths(scheduler: Any) -> list[Any]:
    """Return the settings of a scheduler that can be its number of steps."""
    lengths = [getattr(scheduler, name, None) for name in ("T_max", "total_steps", "total_iters")]
    for function in getattr(scheduler, "lr_lambdas", ()):  # The schedules of Hugging Face Transformers are partial functions.
        lengths.append(getattr(function, "keywords", {}).get("num_training_steps"))
    if milestones := getattr(scheduler, "_milestones", None):  # SequentialLR
        lengths += [start + length for length in _lengths(scheduler._schedulers[-1]) if length for start in (0, milestones[-1])]
    return lengths
