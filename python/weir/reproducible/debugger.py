"""Find the start of the step that 'weir run debug --at' names, and enter the debugger there."""

from __future__ import annotations

from collections.abc import Callable

import torch
from torch.utils.hooks import RemovableHandle

from weir import commits, debugging
from weir.reproducible import agent, journal

_forward_hook: RemovableHandle | None = None
_has_entered = False


def install() -> None:
    """Stop at the step's first forward pass, unless the script has a resumable loop."""
    global _forward_hook

    def before_forward(module: torch.nn.Module, _inputs: object) -> None:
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
    if _has_entered or commits.rank_and_size()[0] != debugging.requested().rank:
        return
    debugging.debug_exceptions()  # The step may fail while it loads its batch.
    record, step = journal.current(), agent.plan()["debug_at"]
    if record is None or record.paused or record.completed_steps() < step - 1:
        return
    if record.completed_steps() >= step:
        raise SystemExit(
            f"--at: step {step} is in the middle of an iteration; the next one begins with step {record.completed_steps() + 1}"
        )
    _has_entered = True
    stop()
