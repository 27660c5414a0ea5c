"""Find the length of a learning rate schedule, and detect that a restart has lost one."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import torch

from weir.replica import find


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


class LateScheduler:
    """Observes a scheduler that the script creates in the loop, whose state is not stored."""

    def __init__(self, optimizers: Sequence[torch.optim.Optimizer]) -> None:
        self._optimizers = optimizers
        self._had_scheduler = self._has_scheduler()
        self._rates = self._current_rates()
        self._was_scheduling = False  # in the restored step

    @property
    def exists(self) -> bool:
        """Whether the optimizer has got its first scheduler in the loop, possibly in an earlier process."""
        return self._has_scheduler() and not self._had_scheduler

    def observe(self) -> bool:
        """Report whether such a scheduler has changed the learning rates since the previous step."""
        before, self._rates = self._rates, self._current_rates()
        self._was_scheduling = False
        return self.exists and self._rates != before

    def restore(self, was_scheduling: bool) -> None:
        """Continue from a restored step, for which `observe` returned `was_scheduling`."""
        self._rates, self._was_scheduling = self._current_rates(), was_scheduling

    def is_lost(self) -> bool:
        """Report whether a schedule that was running in the restored step has stopped, because its scheduler is gone."""
        return self._was_scheduling and self._current_rates() == self._rates and not find.schedulers(self._optimizers)

    def _has_scheduler(self) -> bool:
        return "initial_lr" in self._optimizers[0].param_groups[0]  # A scheduler adds this key.

    def _current_rates(self) -> list[float]:
        return [float(group["lr"]) for group in self._optimizers[0].param_groups]
