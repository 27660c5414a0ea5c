"""The callback for the Trainer of Hugging Face Transformers."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch
import transformers

from weir import reduction, task
from weir._task import commits
from weir.callbacks.common import refuse_lost_state, report, report_restored_model, require_stored, scalars, warn_differs

_BY_EPOCH = 'set save_strategy="epoch"'


class TrainerCallback(transformers.TrainerCallback):
    """Commit each checkpoint of a Hugging Face `Trainer`, and report the metrics that it logs.

    Set `output_dir` to `weir.checkpoint().folder`, and the step's `checkpoints` to `shared`. It refuses
    `save_only_model`, and a restart that has lost state. It adds a note to the run if another setting may keep a restart
    from repeating the training exactly.

    Args:
        ordered: Apply `weir.ordered` to the Trainer's `DistributedDataParallel` module, so that restarts do not change
            the result.
    """

    def __init__(self, *, ordered: bool = False) -> None:
        self._ordered = ordered
        self._find_wrapper = False
        self._received_sigterm = False
        self._interrupted = False  # whether all ranks are ending the epoch because of SIGTERM
        self._stop_after_save = False

    def on_init_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        args.restore_callback_states_from_checkpoint = True  # Otherwise a restart would reset early stopping.
        self._watch_sigterm(args)

    def _watch_sigterm(self, args: Any) -> None:
        # Trainer's handler saves on a timer: ranks may save different steps, or within a step, and no callback is notified.
        if _saves_on_sigterm(args):
            signal.signal(signal.SIGTERM, self._handle_sigterm)

    def on_train_begin(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if args.save_strategy != "no" or _saves_on_sigterm(args):
            if args.save_only_model:
                raise ValueError(
                    "save_only_model: a restart would lose the optimizer, the schedule and the random state; remove this setting"
                )
            require_stored("output_dir", args.output_dir)
        self._watch_sigterm(args)  # The callback may have been added later.
        self._find_wrapper, self._interrupted, self._stop_after_save = self._ordered, False, False
        if state.global_step:
            for cause, remedy in _losses(args, state):
                refuse_lost_state(cause, remedy)
            for cause, remedy in _differences(args, state):
                warn_differs(cause, remedy)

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

    def on_step_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if _saves_on_sigterm(args) and _on_any_rank(self._received_sigterm, args.device) and not control.should_training_stop:
            task.mark_interrupted()
            self._interrupted = control.should_epoch_stop = True

    def on_epoch_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if not self._interrupted:
            return
        if state.epoch % 1:  # An uninterrupted run would not evaluate here.
            control.should_evaluate = False
        # Stop only after the save, so that the checkpoint does not record the training as finished.
        self._stop_after_save = control.should_save = True
        if control.should_evaluate and args.save_strategy == "best":  # The evaluation may cancel the save.
            control.should_training_stop = True

    def on_log(self, args: Any, state: Any, control: Any, logs: Any = None, **_: Any) -> None:
        report(state.global_step, scalars(logs or {}))

    def on_train_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        report_restored_model(args, state)

    def on_save(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if commits.enable():
            commits.commit(Path(args.output_dir), state.global_step)
        control.should_training_stop |= self._stop_after_save

    def _handle_sigterm(self, *_: Any) -> None:
        self._received_sigterm = True


def _saves_on_sigterm(args: Any) -> bool:
    return getattr(args, "enable_jit_checkpoint", False)  # Transformers 4 lacks the setting.


def _on_any_rank(value: bool, device: torch.device) -> bool:
    if not (torch.distributed.is_available() and torch.distributed.is_initialized()):
        return value
    count = torch.tensor(int(value), device=device)
    torch.distributed.all_reduce(count)
    return bool(count)


def _losses(args: Any, state: Any) -> Iterator[tuple[str, str]]:
    """Yield each kind of state that a resumed training has lost, with its remedy."""
    saved = dict(getattr(state, "stateful_callbacks", {}))
    had_stopped = saved.pop("TrainerControl", {}).get("args", {}).get("should_training_stop")
    if had_stopped and state.global_step < state.max_steps:
        yield "Trainer has resumed a training that had stopped early", "use the model of the checkpoint from which it resumed"
    if saved and not args.restore_callback_states_from_checkpoint:
        yield f"Trainer has reset the state of {', '.join(saved)}", "set restore_callback_states_from_checkpoint=True"
    if (state.epoch or 0) % 1 and not args.ignore_data_skip and _reshuffles(args):
        yield "Trainer has resumed within an epoch, where its sampler draws another order", _BY_EPOCH


def _reshuffles(args: Any) -> bool:
    """Report whether a restart draws another order for its epoch, and so repeats some records and omits others."""
    by_length = getattr(args, "train_sampling_strategy", "") == "group_by_length" or getattr(args, "group_by_length", False)
    return bool(by_length or not args.accelerator_config.use_seedable_sampler)


def _differences(args: Any, state: Any) -> Iterator[tuple[str, str]]:
    """Yield each other cause for which a resumed training may differ from an uninterrupted one, with its remedy."""
    saved = [name for name in getattr(state, "stateful_callbacks", {}) if name != "TrainerControl"]
    if saved and args.eval_on_start:
        yield f"Trainer evaluates again after a restart, which {', '.join(saved)} may count", "remove eval_on_start"
    if args.dataloader_num_workers and args.dataloader_persistent_workers:
        yield "the random state of the data loader's workers was not restored", "remove dataloader_persistent_workers"
    if args.dataloader_num_workers > 1 and not getattr(args, "dataloader_in_order", True):
        yield "the order of batches depends on timing", "remove dataloader_in_order=False"
    for name in ("deepspeed", "fp16", "fsdp", "parallelism_config"):  # They need GPUs.
        if getattr(args, name, None):
            yield f"Weir has not verified what a checkpoint restores with {name}", "check your script with 'weir drill'"

    if not (state.epoch or 0) % 1:
        if args.save_strategy == "steps" and args.eval_strategy == "epoch":
            yield "Trainer has skipped the evaluation that followed its checkpoint", "give save_strategy and eval_strategy the same value"
    elif args.ignore_data_skip:
        yield "Trainer has resumed within an epoch, and starts it over", "remove ignore_data_skip"
    elif not _reshuffles(args):
        cause = "Trainer has resumed within an epoch, where it does not repeat the random numbers that a dataset or collator draws"
        yield cause, f"if yours draws any, {_BY_EPOCH}"
