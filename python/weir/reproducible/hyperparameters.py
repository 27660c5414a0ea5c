"""Give a restored optimizer the hyperparameters and the schedule that the new code of a fork has set up."""

from __future__ import annotations

import copy
import warnings
from collections.abc import Sequence
from typing import Any

from torch.optim import Optimizer
from torch.optim.lr_scheduler import LambdaLR, LRScheduler, ReduceLROnPlateau

from weir.reproducible.audit.changes import Change, Effect


class Hyperparameters:
    """The parameter groups of one optimizer, and its schedulers. Create it before the restore."""

    def __init__(self, groups: list[dict[str, Any]], schedulers: Sequence[Any]) -> None:
        self._groups = groups
        self._initial = self._values()
        self._schedulers = schedulers
        nested = {id(inner) for scheduler in schedulers for inner in getattr(scheduler, "_schedulers", ())}
        outermost = [scheduler for scheduler in schedulers if id(scheduler) not in nested]
        # Weir can run a schedule again only if its course depends on nothing but the number of calls.
        self._schedule: Any = outermost[0] if len(outermost) == 1 and not isinstance(outermost[0], ReduceLROnPlateau) else None
        self._initial_schedule = copy.deepcopy(self._schedule.state_dict()) if self._schedule else {}

    def apply(self, changes: Sequence[Change]) -> list[str]:
        """Apply the changes that concern the optimizer, and update their effects. Return how the next update differs."""
        restored = self._values()
        scheduled = [change for change in changes if self._is_in_scheduler(change)]
        for group, initial in zip(self._groups, self._initial, strict=True):
            for name, value in initial.items():
                for change in (change for change in changes if (id(group), f"[{name!r}]") in change.route()):
                    if change.effect is not Effect.SUPERSEDED:
                        group[name] = copy.deepcopy(value)
                        change.effect = Effect.APPLIED
                    elif self._schedulers:
                        scheduled.append(change)
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # A scheduler expects an update between its calls.
            has_rerun = (bool(scheduled) or self._has_other_function()) and self._rerun_schedule()
        for change in scheduled:
            if has_rerun:
                change.effect = Effect.APPLIED
            elif change.effect is Effect.SUPERSEDED:
                change.effect = Effect.OVERWRITTEN
        return [
            f"{name} is {_format(group[name])} instead of {_format(value)}"
            for group, values in zip(self._groups, restored, strict=True)
            for name, value in values.items()
            if name != "initial_lr" and repr(group[name]) != repr(value)
        ]

    def _values(self) -> list[dict[str, Any]]:
        return [{name: copy.copy(value) for name, value in group.items() if name != "params"} for group in self._groups]

    def _is_in_scheduler(self, change: Change) -> bool:
        addresses = set(map(id, self._schedulers))
        labels = [label for address, label in change.route() if address in addresses]
        return bool(labels) and labels[-1] != ".optimizer"

    def _has_other_function(self) -> bool:
        """Report whether a schedule's function gives another rate now. It may read any variable of the script."""
        return isinstance(self._schedule, LambdaLR) and self._schedule.get_lr() != self._schedule.get_last_lr()

    def _rerun_schedule(self) -> bool:
        """Run the new schedule up to the restored position, and report whether that was possible."""
        counters = self._initial_schedule.keys() & {"last_epoch", "_step_count"}
        calls = {getattr(self._schedule, name) - self._initial_schedule[name] for name in counters}
        if len(calls) != 1:  # It has no counter, or the script passes it the epoch.
            return False
        self._schedule.load_state_dict(self._initial_schedule)
        for group, initial in zip(self._groups, self._initial, strict=True):
            group["lr"] = initial["lr"]
        for _ in range(int(calls.pop())):
            self._schedule.step()
        return True


def find(objects: Sequence[Any]) -> list[Hyperparameters]:
    """Return the hyperparameters of the optimizers among some objects. A wrapper shares those of its optimizer."""
    optimizers = [each for each in objects if issubclass(type(each), Optimizer) and hasattr(each, "param_groups")]
    schedulers = [each for each in objects if issubclass(type(each), (LRScheduler, ReduceLROnPlateau)) and hasattr(each, "optimizer")]
    distinct = {id(optimizer.param_groups): optimizer.param_groups for optimizer in optimizers}
    return [Hyperparameters(groups, [each for each in schedulers if each.optimizer.param_groups is groups]) for groups in distinct.values()]


def _format(value: object) -> str:
    return f"{value:.6g}" if isinstance(value, float) else repr(value)
