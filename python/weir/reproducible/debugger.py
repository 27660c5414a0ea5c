"""Find the start of the step that 'weir run debug --at' names, and enter the debugger there."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable

import torch
from torch.utils.hooks import RemovableHandle

from weir._task import commits, debugging
from weir.reproducible import agent, journal

_forward_hook: RemovableHandle | None = None
_has_entered = False


def install() -> None:
    """Stop at the step's first forward pass, unless the script has a resumable loop."""
    global _forward_hook

    def before_forward(module: torch.nn.Module, _inputs: object) -> None:
        if torch.compiler.is_compiling():  # A break in the graph could change the result.
            return
        if torch.is_grad_enabled() and next(module.parameters(), None) is not None:
            _stop_if_due(debugging.stop_in_model)

    _forward_hook = torch.nn.modules.module.register_module_forward_pre_hook(before_forward)


def enter_if_due() -> None:
    """Stop in the calling loop, if its next iteration begins the requested step."""
    if _forward_hook is None:
        return
    _forward_hook.remove()  # It would take a forward pass at the end of an iteration for the start of the next step.
    _stop_if_due(debugging.stop_in_loop)


def _stop_if_due(stop: Callable[[], None]) -> None:
    global _has_entered
    if _has_entered:
        return
    if commits.rank_and_size()[0] != debugging.requested().rank:
        debugging.end_with_debugger()
        return
    debugging.debug_exceptions()  # The step may fail while it loads its batch.
    record, requested = journal.current(), agent.plan()["debug_at"]
    if record is None or record.paused:
        return
    step = _current_step(record)
    if step > requested:
        raise SystemExit(f"--at: step {requested} is in the middle of an iteration; the next one begins with step {step}")
    if step == requested:
        _has_entered = True
        if "torch._dynamo" in sys.modules:  # Compiled code has no lines to stop at.
            with contextlib.suppress(AttributeError, RuntimeError):  # PyTorch is too old, or is running compiled code.
                torch.compiler.set_stance("force_eager")
        stop()


def _current_step(record: journal.Journal) -> int:
    """Return the step to which a forward pass would belong now."""
    if record.is_updating:  # This is the optimizer's closure, in which Lightning runs its whole training step.
        return record.step
    return record.completed_steps() + 1
