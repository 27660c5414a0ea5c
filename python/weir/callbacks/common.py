"""What the callbacks of all frameworks share."""

from __future__ import annotations

import os
from collections.abc import Mapping
from numbers import Real
from pathlib import Path
from typing import Any

from weir import task
from weir._task import commits, lost


def require_stored(setting: str, directory: str | os.PathLike[str]) -> None:
    """Refuse a checkpoint directory that the cluster would not store, because its commits would restore nothing."""
    if commits.enable() and not Path(directory).resolve().is_relative_to(Path(os.environ["WEIR_CHECKPOINTS"]).resolve()):
        raise ValueError(f"{setting}: {directory} is outside $WEIR_CHECKPOINTS and would be lost; use weir.checkpoint().folder")


def warn_differs(cause: str, remedy: str) -> None:
    """Warn, in the log and the notes of the run, that a restart may have changed the training."""
    if commits.rank_and_size()[0] == 0:
        text = f"{cause}, so the result can differ from an uninterrupted run; {remedy}"
        print(f"weir: warning: {text}", flush=True)
        task.note(text)


def refuse_lost_state(cause: str, remedy: str) -> None:
    """Fail a restart that has lost state, unless its step accepts that. Outside a workflow, only warn."""
    if lost.is_refused():
        raise lost.error(cause, remedy)
    warn_differs(cause, remedy)


def scalars(values: Mapping[str, Any]) -> dict[str, float]:
    """Return the values that are numbers or one-element tensors, except those whose names the metrics file reserves."""
    return {
        name: float(value)
        for name, value in values.items()
        if name not in ("step", "time") and (isinstance(value, Real) or (hasattr(value, "numel") and value.numel() == 1))
    }


def report(step: int, values: Mapping[str, float]) -> None:
    """Report metrics to the cluster. Outside a workflow, the framework's own logging is enough."""
    if values and os.environ.get("WEIR_METRICS") and commits.rank_and_size()[0] == 0:
        task.report(step, **values)


def report_restored_model(args: Any, state: Any) -> None:
    """If a Hugging Face Trainer has ended by loading its best checkpoint, report what it logged there as the final values."""
    if args.load_best_model_at_end and state.best_model_checkpoint and commits.rank_and_size()[0] == 0:
        step = Path(state.best_model_checkpoint).name.rpartition("-")[2]
        logged = {name: value for entry in state.log_history if str(entry.get("step")) == step for name, value in entry.items()}
        task.annotate(saved=scalars(logged))
