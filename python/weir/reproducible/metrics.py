"""Report what a script logs through Trainer, Lightning and TensorBoard, at the training step that Weir has counted."""

from __future__ import annotations

import atexit
import contextlib
import os
import sys
import traceback
from collections.abc import Mapping
from pathlib import Path
from types import ModuleType
from typing import Any

from weir import task
from weir._task import commits
from weir.callbacks.common import report, report_restored_model, scalars
from weir.reproducible import guard, journal, writers

_FRAMEWORKS = ("lightning.pytorch.", "pytorch_lightning.", "transformers.integrations.")

_written: dict[int, dict[str, float]] = {}  # TensorBoard scalars by step, until that step ends


def install_trainer(handler_class: type) -> None:
    guard.call_after(handler_class, "on_log", _on_log, guard.METRICS)  # A callback may add values.
    guard.call_before(handler_class, "on_train_end", _on_train_end, guard.METRICS)


def install_lightning(pl: ModuleType) -> None:
    with contextlib.suppress(AttributeError):  # The driver warns of such a version.
        guard.call_before(pl.trainer.connectors.logger_connector._LoggerConnector, "log_metrics", _log_metrics, guard.METRICS)


def install_tensorboard(writer_class: type) -> None:
    guard.call_after(writer_class, "__init__", _directory_of, guard.METRICS)
    guard.call_after(writer_class, "add_scalar", _add_scalar, guard.METRICS)
    guard.call_after(writer_class, "add_scalars", _add_scalars, guard.METRICS)
    journal.step_observers.append(_report_written)
    atexit.register(_report_written)


def _step() -> int | None:
    """Return the step of a value that is logged now, or None if it is not reported."""
    record = journal.existing()
    if record and record.paused:
        return None
    return record.step if record else 0


def _report(values: Mapping[str, Any]) -> None:
    if (step := _step()) is not None:
        with contextlib.suppress(OSError):  # The disk is full.
            report(step, scalars(values))


def _on_log(handler: Any, args: Any, state: Any, control: Any, logs: Any, **_: object) -> None:
    _report(logs or {})


def _on_train_end(handler: Any, args: Any, state: Any, *_: object, **__: object) -> None:
    with contextlib.suppress(OSError):  # The disk is full.
        report_restored_model(args, state)


def _log_metrics(connector: Any, metrics: Mapping[str, Any], *_: object, **__: object) -> None:
    _report(metrics)


def _directory_of(writer: Any, *_: object, **__: object) -> Path:
    return writers.register(getattr(writer, "log_dir", None) or getattr(writer, "logdir", None) or ".")  # tensorboardX has the latter.


def _add_scalar(writer: Any, tag: str, scalar_value: Any, *_: object, **__: object) -> None:
    _note_written(writer, {tag: scalar_value})


def _add_scalars(writer: Any, main_tag: str, tag_scalar_dict: Any, *_: object, **__: object) -> None:
    _note_written(writer, {f"{main_tag}/{tag}": value for tag, value in tag_scalar_dict.items()})


def _note_written(writer: Any, values: Mapping[str, Any]) -> None:
    """Collect TensorBoard scalars, unless a framework is writing what it has logged."""
    modules = (frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_stack(sys._getframe()))
    caller = next((name for name in modules if not name.startswith(("weir.", "lightning.fabric.", "lightning_"))), "")
    if not caller.startswith(_FRAMEWORKS) and (step := _step()) is not None:
        with contextlib.suppress(RuntimeError, ValueError):  # A value is not a single number.
            numbers = {str(tag): value.item() if hasattr(value, "item") else value for tag, value in values.items()}
            for tag, value in scalars(numbers).items():
                _collect(writer, writers.Scalar(tag, step, value))


def _collect(writer: Any, scalar: writers.Scalar) -> None:
    collected = [scalar]
    if scalar.name not in task.reported_names:
        collected += writers.separate(_directory_of(writer), scalar)
    for name, step, value in collected:
        _written.setdefault(step, {})[name] = value


def _report_written() -> None:
    """Report the scalars, except those that the script also reports itself, with steps of its own."""
    for step in list(_written):
        values = {name: value for name, value in _written.pop(step).items() if name not in task.reported_names}
        if values and os.environ.get("WEIR_METRICS") and commits.rank_and_size()[0] == 0:
            with contextlib.suppress(OSError):
                task.write_point(step, values)
