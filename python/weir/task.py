"""Functions for scripts that run as workflow steps. Outside a workflow, they print their values to standard output."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Callable, Mapping
from pathlib import Path
from types import FrameType
from typing import Any

reported_names: set[str] = set()
report_observers: list[Callable[[int, Mapping[str, float]], None]] = []
_stop_requested = False
_handler_installed = False


def report(step: int, **values: Any) -> None:
    """Log metrics for a training step. `weir run metrics` shows them while the script runs.

    Args:
        step: The training step.
        **values: The metrics, such as `loss=0.3`.
    """
    reported_names.update(values)
    numbers = {name: float(value) for name, value in values.items()}
    write_point(int(step), numbers)
    for observe in report_observers:
        observe(int(step), numbers)


def write_point(step: int, values: Mapping[str, float]) -> None:
    """Log metrics that Weir has collected earlier, when the model may have had other weights."""
    _write("WEIR_METRICS", {"step": step, **values})


def annotate(**fields: object) -> None:
    """Describe the metrics that were logged. internal/series/annotation.go has the fields."""
    if os.environ.get("WEIR_METRICS"):
        _write("WEIR_METRICS", {"about": fields})


def output(**values: Any) -> None:
    """Set outputs of the current step. Later steps read them as `${steps.NAME.accuracy}`.

    Args:
        **values: The outputs, such as `accuracy=0.9`.
    """
    _write("WEIR_OUTPUTS", _outputs() | {name: _to_builtin(value) for name, value in values.items()}, truncate=True)


def should_stop() -> bool:
    """Report whether the script was asked to stop, as when its run is canceled or its node shuts down.

    The first call installs a SIGTERM handler, so call this from the main thread. From then on, the script is not
    terminated immediately, and has the step's `grace` period to save its work. Once this has returned True, the script
    counts as interrupted, even if it exits with code 0: its step restarts or fails, and its outputs are discarded.
    """
    global _handler_installed
    if not _handler_installed:
        signal.signal(signal.SIGTERM, _handle_sigterm)
        _handler_installed = True
    if stopping := _stop_requested:  # The handler can run at any time, so read the flag once.
        mark_interrupted()
    return stopping


def mark_interrupted() -> None:
    """Tell Weir that this process is stopping before the end of its work, whatever its exit code."""
    if path := os.environ.get("WEIR_INTERRUPTED"):
        Path(path).touch()


def note(text: str) -> None:
    """Add a warning to the notes of the current step."""
    notes = _outputs().get("notes", [])
    if os.environ.get("WEIR_OUTPUTS") and isinstance(notes, list):  # A script may have an unrelated output of that name.
        output(notes=[*notes, text])


def stop_requested() -> bool:
    """Report whether a stop was requested, without installing the signal handler."""
    return _stop_requested


def _handle_sigterm(_signal: int, _frame: FrameType | None) -> None:
    global _stop_requested
    _stop_requested = True


def _outputs() -> dict[str, Any]:
    path = os.environ.get("WEIR_OUTPUTS")
    return json.loads(Path(path).read_text("utf-8") or "{}") if path and Path(path).exists() else {}


def _write(variable: str, values: dict[str, Any], truncate: bool = False) -> None:
    text = json.dumps(values)
    path = os.environ.get(variable)
    if not path:
        print(text)
        return
    with Path(path).open("w" if truncate else "a", encoding="utf-8") as file:
        file.write(text + "\n")  # A single write, because the file is read while it grows.


def _to_builtin(value: Any) -> Any:
    return value.tolist() if hasattr(value, "tolist") else value  # a NumPy or PyTorch value
