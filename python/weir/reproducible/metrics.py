"""Report what a script logs through Trainer, Lightning and TensorBoard, at the training step that Weir has counted.

Runs of earlier editions report only what a framework logs within its resumable loop, so that they still reproduce.
"""

from __future__ import annotations

import atexit
import contextlib
import os
import sys
import traceback
from collections.abc import Callable, Mapping
from pathlib import Path
from types import ModuleType
from typing import Any

from weir import task
from weir._task import commits
from weir.callbacks.common import report, report_restored_model, scalars
from weir.reproducible import agent, hooks, journal, recovery, writers

_FRAMEWORKS = ("lightning.pytorch.", "pytorch_lightning.", "transformers.integrations.")

_written: dict[int, dict[str, float]] = {}  # TensorBoard scalars by step, until that step ends


def install_trainer(handler_class: type) -> None:
    hooks.wrap(handler_class, "on_log", _on_log)
    hooks.wrap(handler_class, "on_train_end", _on_train_end)


def install_lightning(pl: ModuleType) -> None:
    with contextlib.suppress(AttributeError):  # The driver warns of such a version.
        hooks.wrap(pl.trainer.connectors.logger_connector._LoggerConnector, "log_metrics", _log_metrics)


def install_tensorboard(writer_class: type) -> None:
    if agent.plan().get("scores"):
        hooks.wrap(writer_class, "__init__", _create_writer)
    hooks.wrap(writer_class, "add_scalar", _add_scalar)
    hooks.wrap(writer_class, "add_scalars", _add_scalars)
    journal.step_observers.append(_report_written)
    atexit.register(_report_written)


def _step() -> int | None:
    """Return the step of a value that is logged now, or None if it is not reported."""
    record = journal.existing()
    if (record and record.paused) or not (agent.plan().get("audit") or recovery.is_in_loop()):
        return None
    return record.step if record else 0


def _report(values: Mapping[str, Any]) -> None:
    if (step := _step()) is not None:
        with contextlib.suppress(OSError):  # The disk is full.
            report(step, scalars(values))


def _on_log(on_log: Callable[..., Any], handler: Any, args: Any, state: Any, control: Any, logs: Any, **keywords: Any) -> Any:
    result = on_log(handler, args, state, control, logs, **keywords)  # A callback may add values.
    _report(logs or {})
    return result


def _on_train_end(on_train_end: Callable[..., Any], handler: Any, args: Any, state: Any, *arguments: Any, **keywords: Any) -> Any:
    with contextlib.suppress(OSError):  # The disk is full.
        report_restored_model(args, state)
    return on_train_end(handler, args, state, *arguments, **keywords)


def _log_metrics(log_metrics: Callable[..., None], connector: Any, metrics: Mapping[str, Any], *arguments: Any, **keywords: Any) -> None:
    _report(metrics)
    log_metrics(connector, metrics, *arguments, **keywords)


def _create_writer(create: Callable[..., None], writer: Any, *arguments: Any, **keywords: Any) -> None:
    create(writer, *arguments, **keywords)
    _directory_of(writer)


def _directory_of(writer: Any) -> Path:
    return writers.register(getattr(writer, "log_dir", None) or getattr(writer, "logdir", None) or ".")  # tensorboardX has the latter.


def _add_scalar(add: Callable[..., None], writer: Any, tag: str, scalar_value: Any, *arguments: Any, **keywords: Any) -> None:
    add(writer, tag, scalar_value, *arguments, **keywords)
    _note_written(writer, {tag: scalar_value})


def _add_scalars(add: Callable[..., None], writer: Any, main_tag: str, tag_scalar_dict: Any, *arguments: Any, **keywords: Any) -> None:
    add(writer, main_tag, tag_scalar_dict, *arguments, **keywords)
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
    if agent.plan().get("scores") and scalar.name not in task.reported_names:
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
