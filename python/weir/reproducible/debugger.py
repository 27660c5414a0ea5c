"""Enter the debugger on rank 0 before the step that 'weir run debug --at' names."""

from __future__ import annotations

import pdb
import sys

import torch

from weir import commits
from weir.reproducible import agent, journal

# The debugger stops at the next line outside these modules, which is in the user's loop or model.
_LIBRARIES = ["accelerate", "contextlib", "lightning", "lightning_fabric", "pytorch_lightning", "torch", "tqdm", "weir"]

_has_entered = False


def install() -> None:
    """Enter the debugger at the step's first forward pass, unless a resumable loop has done so earlier."""

    def before_forward(module: torch.nn.Module, _inputs: object) -> None:
        if torch.is_grad_enabled() and next(module.parameters(), None) is not None:
            enter_if_due()

    torch.nn.modules.module.register_module_forward_pre_hook(before_forward)


def enter_if_due() -> None:
    """Enter the debugger if the next step is the requested one."""
    global _has_entered
    step = agent.plan().get("debug_at")
    if not step or _has_entered or commits.rank_and_size()[0] > 0:
        return
    record = journal.current()
    if record is None or record.paused or record.completed_steps() < step - 1:
        return
    _has_entered = True
    print(f"weir: stopped before step {record.completed_steps() + 1}", flush=True)
    pdb.Pdb(skip=[pattern for name in _LIBRARIES for pattern in (name, f"{name}.*")]).set_trace(sys._getframe())
