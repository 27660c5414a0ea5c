"""Warn when a script trains and is not being saved. One warning names the cause, the cost and the remedy.

Code that knows of a reason calls `warn` at once. Any other reason shows when the first checkpoint is overdue.
"""

from __future__ import annotations

import contextlib
import os
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from weir._shared import usercode
from weir._task import commits
from weir.reproducible import agent, interval

COST = "a missing checkpoint may go unnoticed"  # of an error in this module
NO_OPTIMIZER = (
    "the script computes gradients, but has not stepped an optimizer; update the weights with a subclass of torch.optim.Optimizer"
)

_MAX_ACCUMULATED_BATCHES = 4096
_MIN_STEPS = 18  # A loop may postpone a save for a few steps, and a script may warm up before its loop.
_OWN_CHECKPOINT_SECONDS = 900  # the longest default interval
_GUIDE = "see docs/guides/reproducible-scripts.md#loops-that-are-not-saved"
_WRAPPERS = ("accelerate.", "contextlib.", "lightning.fabric.", "lightning_fabric.", "torch.", "weir.")  # They call `step` for a loop.

has_optimizer = False
"""Whether the script has created an optimizer."""

_is_watching = True
_explain_loop: Callable[[], str] | None = None
_clock: tuple[float, interval.Interval] | None = None  # It starts with the first backward pass or update.
_num_passes = 0
_num_steps = 0
_num_loop_steps = 0


def stop() -> None:
    """Note that the script has a checkpoint."""
    global _is_watching
    _is_watching = False


def watch_loop(explain: Callable[[], str] | None) -> None:
    """Note that a resumable loop begins, or with None that it ends. `explain` returns why that loop has not saved."""
    global _explain_loop, _clock
    _explain_loop = explain
    if _num_loop_steps == 0:  # The loop's own interval begins now.
        _clock = None


def warn(text: str) -> None:
    """Warn that the script is not being saved."""
    stop()
    agent.warn(text)


def warn_of_no_checkpoint(cause: str) -> None:
    warn(f"no checkpoint has been saved, so a failure costs all steps: {cause}")


def observe_backward() -> None:
    """Check a script that has yet to take a step."""
    global _num_passes
    _num_passes += 1
    if not _is_watching or _num_steps > 0:
        return
    is_overdue = _is_due(_num_passes, 0, 1) and (not has_optimizer or _num_passes > _MAX_ACCUMULATED_BATCHES)
    if is_overdue and not _saves_itself():
        warn_of_no_checkpoint(NO_OPTIMIZER)


def observe_step(step: int, state_bytes: int) -> None:
    """Check a script after an update. `state_bytes` is an estimate of its checkpoint's size."""
    global _num_steps, _num_loop_steps
    _num_loop_steps += _explain_loop is not None and step > _num_steps
    _num_steps = step
    if not _is_watching:
        return
    if _explain_loop:
        if _is_due(_num_loop_steps, state_bytes, 2) and _num_loop_steps >= _MIN_STEPS:
            warn_of_no_checkpoint(_explain_loop())
    elif _is_due(step, state_bytes, 1) and not _saves_itself():
        warn_of_no_checkpoint(_explain_caller())


def _is_due(steps: int, state_bytes: int, num_intervals: int) -> bool:
    """Report whether training has taken a number of intervals. Only rank 0 reports that, and only if a checkpoint is expected."""
    global _clock
    if _clock is None:
        schedule = interval.Interval("", time.monotonic())
        with contextlib.suppress(interval.SettingError):  # Only a loop refuses it.
            schedule = interval.Interval(os.environ.get(interval.VARIABLE, ""), time.monotonic())
        _clock = time.monotonic(), schedule
    began_at, schedule = _clock
    if not schedule.is_due_everywhere(steps // num_intervals) and steps < _MIN_STEPS:
        return False
    if not schedule.is_due(steps // num_intervals, began_at + (time.monotonic() - began_at) / num_intervals, state_bytes):
        return False
    if schedule.never or agent.plan().get("local") or commits.rank_and_size()[0] != 0:
        stop()
    return _is_watching


def _saves_itself() -> bool:
    """Report whether the script has files in its checkpoint directory, or resumes by its own code and may still save."""
    if any(path.is_file() for path in Path(os.environ["WEIR_CHECKPOINTS"]).rglob("*")):
        stop()
        return True
    assert _clock
    return commits.has_asked_for_checkpoint and time.monotonic() - _clock[0] < _OWN_CHECKPOINT_SECONDS


def _explain_caller() -> str:
    """Return why the code that is taking a step is not saved."""
    if commits.has_asked_for_checkpoint:
        return "the script resumes by its own code, and has saved nothing for 15 minutes; save more often"
    frames = [
        frame for frame, _ in traceback.walk_stack(sys._getframe()) if not f"{frame.f_globals.get('__name__')}.".startswith(_WRAPPERS)
    ]
    caller = next((frame for frame in frames if usercode.is_users_namespace(frame.f_globals)), frames[0])
    place = f"{Path(caller.f_code.co_filename).name}:{caller.f_lineno}"
    if usercode.is_users_namespace(frames[0].f_globals):
        return f"the step at {place} is not in a loop of weir.checkpoint(); iterate with its methods epochs and batches, or steps"
    package = str(frames[0].f_globals.get("__name__")).partition(".")[0]
    return (
        f"the loop is in the library {package}, called at {place}; call it for a few steps at a time within checkpoint.steps, or {_GUIDE}"
    )
