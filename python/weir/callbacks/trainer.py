"""The callback for the Trainer of Hugging Face Transformers."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import torch
import transformers

from weir import commits, reduction
from weir.callbacks.common import report, require_stored, scalars, warn_differs


class TrainerCallback(transformers.TrainerCallback):
    """Commit each checkpoint of a Hugging Face `Trainer`, and report the metrics that it logs.

    Set `output_dir` to `weir.checkpoint().folder`, and the step's `checkpoints` to `shared`.

    Args:
        ordered: Apply `weir.ordered` to the Trainer's `DistributedDataParallel` module, so that restarts do not change
            the result.
    """

    def __init__(self, *, ordered: bool = False) -> None:
        self._ordered = ordered
        self._find_wrapper = False

    def on_train_begin(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if args.save_strategy != "no":
            require_stored("output_dir", args.output_dir)
        self._find_wrapper = self._ordered
        if (state.epoch or 0) % 1:
            warn_differs(
                "Trainer has resumed within an epoch, where it does not repeat the random numbers that a dataset or collator draws",
                'if yours draws any, set save_strategy="epoch"',
            )

    def on_step_begin(self, args: Any, state: Any, control: Any, model: Any = None, **_: Any) -> None:
        if not self._find_wrapper:
            return
        self._find_wrapper = False

        # Callbacks get only the inner model. Its wrapper is the first module that is called and contains it.
        def order(module: torch.nn.Module, _inputs: Any) -> None:
            if any(inner is model for inner in module.modules()):
                hook.remove()
                reduction.ordered(module)

        hook = torch.nn.modules.module.register_module_forward_pre_hook(order)

    def on_log(self, args: Any, state: Any, control: Any, logs: Any = None, **_: Any) -> None:
        report(state.global_step, scalars(logs or {}))

    def on_save(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if commits.enable():
            commits.commit(Path(args.output_dir), state.global_step)
