"""Give each metric of a script the value that it had for the model that the script has saved.

Each logged value is remembered with a fingerprint of the weights at that time. When the script exits, the files of its
outputs are searched for those weights. It therefore does not matter how the script has kept its best model: with Trainer,
with Lightning's ModelCheckpoint, as a file of its own, or as a copy in memory.
"""

from __future__ import annotations

import atexit
import collections
import contextlib
import functools
import math
import multiprocessing.util
import os
import weakref
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

import torch

from weir import task
from weir._task import commits
from weir.reproducible import agent, failures, guard, journal, modelfiles

_MAX_METRICS = 200  # as many as a step keeps
_RECENT_VALUES = 1000
_COST = "the metrics may not describe the saved model"  # of an error in this module


class _Value(NamedTuple):
    weights: modelfiles.Weights
    step: int
    value: float
    update: int = 0  # the journal's step at that time


class _History:
    """The recent values of a metric, and its extremes, whose weights a script is most likely to keep."""

    def __init__(self) -> None:
        self._recent: collections.deque[_Value] = collections.deque(maxlen=_RECENT_VALUES)
        self._extremes: list[_Value] = []

    def add(self, value: _Value) -> None:
        self._recent.append(value)
        if math.isfinite(value.value):
            candidates = [*self._extremes, value]
            self._extremes = [select(candidates, key=lambda each: each.value) for select in (min, max)]

    def __iter__(self) -> Iterator[_Value]:
        """Yield the values. Adding them to an empty history in this order reproduces this one."""
        yield from (value for value in self._extremes if not any(value is recent for recent in self._recent))
        yield from self._recent


_histories: dict[str, _History] = {}
saves: dict[str, int] = {}  # the journal's step at the last torch.save of each file, by its path in the work directory
_diverged: set[modelfiles.Weights] = set()  # They identify the model's shapes.
_optimizer: Callable[[], torch.optim.Optimizer | None] = lambda: None  # noqa: E731  # a weak reference


def install() -> None:
    task.report_observers.append(record)
    if agent.plan().get("strict"):
        journal.step_observers.append(_note_divergence)
        guard.call_before(torch, "save", _note_save, _COST)


def _current_update() -> int:
    steps = journal.existing()
    return steps.step if steps else 0


def _note_save(*arguments: object, **keywords: object) -> None:
    file = arguments[1] if len(arguments) > 1 else keywords.get("f")
    if isinstance(file, (str, os.PathLike)):
        name = os.path.relpath(os.path.realpath(file), agent.directory())
        saves.pop(name, None)
        saves[name] = _current_update()
        if len(saves) > _RECENT_VALUES:
            del saves[next(iter(saves))]


def _note_divergence() -> None:
    """Have the saved model examined after a loss that is not finite, even if the script logs nothing."""
    steps, optimizer = journal.existing(), _optimizer()
    if _diverged or not steps or steps.is_loss_finite or optimizer is None:
        return
    if current := modelfiles.of_optimizer(optimizer):
        _diverged.add(current)
        _report_at_exit(os.getpid())


def watch(optimizer: torch.optim.Optimizer) -> None:
    """Take the parameters of this optimizer for the model, from now on."""
    global _optimizer
    _optimizer = weakref.ref(optimizer)


def record(step: int, values: Mapping[str, float]) -> None:
    """Remember values that the script logs now."""
    optimizer = _optimizer()
    if optimizer is None or not agent.plan().get("outputs") or commits.rank_and_size()[0] != 0:
        return
    with guard.Contained(_COST):
        if current := modelfiles.of_optimizer(optimizer):
            for name, value in values.items():
                _add(name, _Value(current, step, value, _current_update()))


def _add(name: str, value: _Value) -> None:
    _report_at_exit(os.getpid())
    _histories.setdefault(name, _History()).add(value)
    if len(_histories) > _MAX_METRICS:
        del _histories[max(_histories, key=len)]


def rename(old: str, new: str) -> None:
    """Move the values of a metric to another name."""
    if old in _histories:
        _histories[new] = _histories.pop(old)


def state_dict() -> dict[str, list[tuple[Any, ...]]]:
    """Return the values for a checkpoint, because a restart does not repeat the evaluations before it."""
    fields = len(_Value._fields) if agent.plan().get("strict") else 3  # An earlier release may restore an earlier edition.
    return {name: [each[:fields] for each in history] for name, history in _histories.items()}


def load_state_dict(saved: Mapping[str, list[tuple[Any, ...]]]) -> None:
    _histories.clear()
    for name, values in saved.items():
        for value in values:
            _add(name, _Value(*value))


@functools.cache
def _report_at_exit(process: int) -> None:
    @functools.cache
    def report() -> None:
        if os.getpid() == process:  # Otherwise a forked child is exiting.
            with guard.Contained(_COST), contextlib.suppress(OSError):  # The disk is full.
                _report_saved_model()

    atexit.register(report)
    multiprocessing.util.Finalize(None, report, exitpriority=0)  # A child of multiprocessing may skip atexit.


def _report_saved_model() -> None:
    if failures.uncaught_exception() is not None:
        return  # The files of this start are not the outputs, and a warning would outlast the restart.
    if steps := journal.existing():
        steps.flush()  # A value that is reported later would replace that of the saved model.
    logged = _diverged | {each.weights for history in _histories.values() for each in history}
    models = modelfiles.find_saved(agent.directory(), agent.plan().get("outputs", []), logged)
    if not models:
        return
    model = modelfiles.select(models) if agent.plan().get("strict") or len(models) == 1 else None
    if model is None:
        *names, last = agent.abridged([model.name for model in models])
        agent.warn(
            f"the outputs have several models, {', '.join(names)} and {last}, so the metrics of this step may describe another one "
            "than later steps use; keep only one in 'files', or put 'best' in its name"
        )
        task.annotate(other_weights=list(_histories))
        return
    if others := [each.name for each in models if each is not model]:
        agent.log(f"the metrics of this step describe {model.name}, and not {', '.join(agent.abridged(others))}")
        task.output(unscored_models=others)  # workflow/attribution.go refuses to register one of them by those metrics.
    if model.has_nan:
        problem = f"the weights in {model.name} are NaN; lower the learning rate, or clip the gradients"
        if agent.plan().get("strict") and steps and not steps.is_loss_finite:
            steps.record_refusal(f"training has diverged, and {problem}")
        else:  # The tensor may only have the shape of a weight.
            agent.warn(problem)
        task.annotate(saved=dict.fromkeys([*_histories, journal.LOSS], math.nan))
        return
    saved, unmatched = {}, []
    for name, history in _histories.items():
        matches = [each for each in history if each.weights in model.matches]
        if matches and _is_replayed(matches):  # The weights may have stopped changing. Then the time of the save decides.
            matches = [each for each in matches if each.update == saves.get(model.name)] or matches
        if not matches:
            unmatched.append(name)
        elif not _is_replayed(matches):
            saved[name] = matches[-1].value
    task.annotate(saved=saved, other_weights=unmatched)


def _is_replayed(values: list[_Value]) -> bool:
    """Report whether the values of one model form a curve, as when a script logs its whole history after training."""
    last = values[-1]
    return any(each.step != last.step and each.value != last.value for each in values)
