"""Resume the Trainer of Hugging Face Transformers, and its subclasses in TRL and other libraries.

Trainer's own resumption is not exact within an epoch, and loses the state of most callbacks. Here it only selects the epoch
and the step: Trainer gets a checkpoint with nothing but that position, and the `Loop` restores everything else.
"""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import transformers
from transformers.trainer_callback import ExportableState, TrainerCallback, TrainerState

from weir._shared import usercode
from weir.reproducible import guard, libraries, recovery, scopes
from weir.reproducible.introspection import module_of
from weir.reproducible.loop import Loop

# Trainer derives these attributes from the position that it resumes at. An uninterrupted training begins with zeros.
_POSITION_ATTRIBUTES = ("_globalstep_last_logged", "_initial_global_step")
# Trainer's state has copies of these settings, which the new code of a fork may have changed.
_STATE_SETTINGS = ("max_steps", "num_train_epochs", "train_batch_size")


def install(trainer_class: type) -> None:
    """Make `train` resumable."""
    guard.wrap(trainer_class, "train", _train)


def _train(train: Callable[..., Any], trainer: Any, resume_from_checkpoint: Any = None, *arguments: Any, **keywords: Any) -> Any:
    loop = recovery.enter(lambda: _obstacle(trainer, resume_from_checkpoint))
    if loop is None:
        return train(trainer, resume_from_checkpoint, *arguments, **keywords)
    with contextlib.ExitStack() as stack:
        stack.callback(loop.close)
        with loop.guarded():
            libraries.warn_if_untested("Transformers", transformers.__version__)
            driver = _Driver(trainer, loop)
            trainer.add_callback(driver)
            stack.callback(trainer.remove_callback, driver)
            stack.enter_context(libraries.replaced(trainer, "get_batch_samples", driver.get_batch_samples))
            if loop.saved:
                resume_from_checkpoint = stack.enter_context(_position_checkpoint(trainer, loop.saved["driver"]["position"]))
        return train(trainer, resume_from_checkpoint, *arguments, **keywords)


def _obstacle(trainer: Any, resume_from_checkpoint: object) -> str:
    if resume_from_checkpoint or recovery.is_stored(trainer.args.output_dir):
        return "it resumes from its own checkpoints"
    if obstacle := libraries.obstacle("Transformers", transformers.__version__, libraries.TRANSFORMERS_TRAINER, trainer):
        return obstacle
    for name in ("deepspeed", "fsdp_xla", "parallelism_config", "auto_find_batch_size", "ignore_data_skip"):
        if getattr(trainer.args, name, None) or getattr(trainer, f"is_{name}_enabled", False):
            return f"it sets {name}; resume with weir.callbacks.TrainerCallback instead"
    return ""


@contextlib.contextmanager
def _position_checkpoint(trainer: Any, step: int) -> Iterator[str]:
    """Yield a checkpoint directory from which Trainer takes its position, and loads nothing else."""
    with tempfile.TemporaryDirectory() as directory, libraries.replaced(trainer, "_load_from_checkpoint", lambda *_, **__: None):
        intervals = {name: getattr(trainer.args, name) for name in ("logging_steps", "eval_steps", "save_steps")}
        state = TrainerState(global_step=step, epoch=0, train_batch_size=trainer._train_batch_size, **intervals)
        state.save_to_json(str(Path(directory, "trainer_state.json")))
        yield directory


class _Driver(TrainerCallback):
    """Drives a loop whose iterations are Trainer's steps."""

    def __init__(self, trainer: Any, loop: Loop) -> None:
        self._trainer = trainer
        self._loop = loop
        self._get_batch_samples = trainer.get_batch_samples
        self._epoch = loop.saved["driver"]["epoch"] if loop.saved else 0
        self._loader: Any = None
        self._iterator: Iterator[object] | None = None  # replaces Trainer's in the epoch of the checkpoint
        loop.describe = self._describe

    def _describe(self) -> dict[str, object]:
        state = self._trainer.state
        position = state.global_step
        if not transformers.trainer_utils.has_length(self._loader):  # Trainer then assumes epochs of max_steps steps.
            position = self._epoch * state.max_steps + self._loop.position.index
        return {"epoch": self._epoch, "position": position, "evaluated": list(getattr(self._trainer, "_eval_dataloaders", ()))}

    def state_dict(self) -> dict[str, Any]:
        return {"state": dataclasses.asdict(self._trainer.state), "control": vars(self._trainer.control)}

    def load_state_dict(self, saved: dict[str, Any]) -> None:
        state = self._trainer.state
        settings = {name: getattr(state, name) for name in _STATE_SETTINGS}
        vars(state).update(saved["state"])
        if self._loop.is_revised():
            vars(state).update(settings)
            state.compute_steps(self._trainer.args, state.max_steps)  # the intervals of logs, evaluations and saves
        vars(self._trainer.control).update(saved["control"])

    def on_train_begin(self, args: Any, state: Any, control: Any, train_dataloader: Any = None, **_: Any) -> None:
        with self._loop.guarded():
            self._start(state, train_dataloader)

    def _start(self, state: Any, train_dataloader: Any) -> None:
        trainer, roots = self._trainer, self._loop.roots
        roots.origin = trainer
        self._loader = train_dataloader
        for name in _POSITION_ATTRIBUTES:
            if hasattr(trainer, name):
                setattr(trainer, name, 0)
        roots.add("trainer.state", self)
        roots.add_attributes("trainer", trainer)
        for frame, _line in traceback.walk_stack(sys._getframe()):  # Transformers 4 sums the loss for its log in a local variable.
            if frame.f_code.co_name == "_inner_training_loop":
                roots.add("running loss", scopes.Locals(frame, lambda name: name == "tr_loss"))
        roots.add_attributes("collator", trainer.data_collator)
        for i, callback in enumerate(trainer.callback_handler.callbacks):
            # The library's other callbacks show progress or talk to tracking services, and belong to one process.
            if isinstance(callback, ExportableState) or usercode.is_users(module_of(type(callback))):
                roots.add_attributes(f"callback {i} ({type(callback).__name__})", callback)
        self._loop.expect_steps(state.max_steps)
        self._loop.start()

    def on_epoch_begin(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        self._iterator = None
        with self._loop.guarded():
            self._begin_pass()

    def _begin_pass(self) -> None:
        self._loop.begin_pass(self._loader)
        if self._loop.saved:
            self._create_evaluation_loaders(self._loop.saved["driver"].get("evaluated", []))
            # Trainer sets the epoch only on the copy of the loader with which it would skip batches.
            sampler = getattr(getattr(self._loader, "batch_sampler", None), "batch_sampler", None)
            for component in self._loader, sampler:
                if component is not None and hasattr(component, "set_epoch"):
                    component.set_epoch(self._epoch)
            self._iterator = iter(self._loader)

    def _create_evaluation_loaders(self, names: list[str]) -> None:
        """Create the loaders that Trainer had kept for their persistent workers, so that those can be restored."""
        datasets = self._trainer.eval_dataset
        for name in names:
            if isinstance(datasets, dict):
                if name in datasets:
                    self._trainer.get_eval_dataloader(name)
            elif datasets is not None:
                self._trainer.get_eval_dataloader()

    def on_epoch_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        self._epoch += 1

    def get_batch_samples(self, epoch_iterator: Iterator[object], *arguments: Any, **keywords: Any) -> Any:
        """Trainer calls this before each step, when it has finished logging, evaluating and saving the previous one."""
        iterator = self._loop.roots.iterator = epoch_iterator if self._iterator is None else self._iterator
        if (self._trainer.state.epoch or 0) < self._epoch + 1:  # Transformers 4 keeps fetching after the end of a resumed epoch.
            with self._loop.guarded():
                self._loop.before_fetch(
                    lambda: list(itertools.islice(iterator, self._trainer.args.gradient_accumulation_steps)),
                    is_last=self._trainer.state.global_step + 1 == self._trainer.state.max_steps,
                )
        return self._get_batch_samples(iterator, *arguments, **keywords)
