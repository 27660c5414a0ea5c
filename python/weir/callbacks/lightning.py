"""The callback for PyTorch Lightning."""

from __future__ import annotations

import random
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import torch

from weir import reduction, saving, task
from weir._task import commits
from weir.callbacks.common import refuse_lost_state, report, require_stored, scalars, warn_differs

# The two distributions of Lightning reject each other's callbacks.
if not TYPE_CHECKING and "pytorch_lightning" in sys.modules and "lightning.pytorch" not in sys.modules:
    import pytorch_lightning as pl
else:
    import lightning.pytorch as pl


class LightningCallback(pl.Callback):
    """Commit each checkpoint of a Lightning `Trainer`, and report the metrics that it logs.

    Lightning does not save random state, so the callback saves and restores that of every rank. Set the `dirpath` of
    `ModelCheckpoint` to `weir.checkpoint().folder`, and the step's `checkpoints` to `shared`.

    Args:
        ordered: Apply `weir.ordered` to the Trainer's `DistributedDataParallel` module, so that restarts do not change
            the result.
    """

    def __init__(self, *, ordered: bool = False) -> None:
        self._ordered = ordered
        self._folder: Path | None = None  # None outside a workflow
        self._resuming = False  # whether the first batch after a restart is still to come
        self._saved_epoch: int | None = None  # the epoch that followed the checkpoint
        self._random_state: dict[str, Any] | None = None  # the saved state, until it is restored
        # Lightning has no hook after a save, so the commit follows before the next epoch or batch, or at the end.
        self._saved_step: int | None = None
        self._reported: dict[str, float] = {}

    def on_train_start(self, trainer: Any, pl_module: Any) -> None:
        if commits.enable():
            if isinstance(trainer.strategy.checkpoint_io, pl.plugins.io.AsyncCheckpointIO):
                raise ValueError("LightningCallback: AsyncCheckpointIO would still be writing during the commit; remove that plugin")
            for saver in trainer.checkpoint_callbacks:
                if directory := getattr(saver, "dirpath", None):
                    require_stored("ModelCheckpoint's dirpath", directory)
            self._folder, self._resuming = saving.checkpoint().folder, trainer.ckpt_path is not None
            if self._resuming:
                self._prepare_resume(self._folder, trainer, pl_module)
        if self._ordered:
            reduction.ordered(trainer.strategy.model)

    def on_save_checkpoint(self, trainer: Any, pl_module: Any, checkpoint: Any) -> None:
        self._saved_step = trainer.global_step

    def on_train_epoch_start(self, trainer: Any, pl_module: Any) -> None:
        self._report(trainer)  # The module logs the metrics of an epoch after the callbacks' on_train_epoch_end.
        self._restore(pl_module, between_epochs=True)
        self._commit(trainer, pl_module, between_epochs=True)

    def on_train_batch_start(self, trainer: Any, pl_module: Any, batch: Any, batch_idx: int) -> None:
        if self._resuming:
            self._resuming = False
            self._restore(pl_module, between_epochs=False)
            _check_resume(trainer, batch_idx, self._saved_epoch)
        self._commit(trainer, pl_module, between_epochs=False)

    def on_train_batch_end(self, trainer: Any, pl_module: Any, outputs: Any, batch: Any, batch_idx: int) -> None:
        if trainer.log_every_n_steps and trainer.global_step % trainer.log_every_n_steps == 0:
            self._report(trainer)

    def on_validation_end(self, trainer: Any, pl_module: Any) -> None:
        if not trainer.sanity_checking:
            self._report(trainer)

    def on_train_end(self, trainer: Any, pl_module: Any) -> None:
        self._report(trainer)

    def on_test_end(self, trainer: Any, pl_module: Any) -> None:
        self._report(trainer)

    def on_fit_end(self, trainer: Any, pl_module: Any) -> None:
        self._commit(trainer, pl_module, between_epochs=True)

    def on_exception(self, trainer: Any, pl_module: Any, exception: BaseException) -> None:
        if trainer.received_sigterm:  # Lightning then exits with code 0.
            task.mark_interrupted()

    def _prepare_resume(self, folder: Path, trainer: Any, pl_module: Any) -> None:
        path = _random_state_path(folder, trainer)
        if not path.exists() or (state := saving.read(path))["step"] != trainer.global_step:
            return
        self._random_state, self._saved_epoch, fetcher = state, state.get("epoch"), trainer.fit_loop._data_fetcher

        def batches() -> Iterator[Any]:
            self._restore(pl_module, between_epochs=True)  # Lightning may have skipped on_train_epoch_start.
            yield from fetcher.combined_loader

        # Lightning has created its iterator before this hook, with the random state and the sampler of epoch 0.
        if state.get("between_epochs") and fetcher.length is not None:
            fetcher.iterator = batches()

    def _restore(self, pl_module: Any, *, between_epochs: bool) -> None:
        """Restore the random state, if it was saved at the same point of the loop."""
        if self._random_state and self._random_state.get("between_epochs", False) == between_epochs:
            _set_random_state(self._random_state, pl_module.device)
            self._random_state = None

    def _commit(self, trainer: Any, pl_module: Any, *, between_epochs: bool) -> None:
        step, self._saved_step = self._saved_step, None
        if step is not None and self._folder:
            path = _random_state_path(self._folder, trainer)
            path.parent.mkdir(exist_ok=True)
            position = {"step": step, "epoch": trainer.current_epoch, "between_epochs": between_epochs}
            saving.write(path, position | _random_state(pl_module.device))
            commits.commit(self._folder, step)

    def _report(self, trainer: Any) -> None:
        # Reading the metrics may synchronize the ranks, so every rank must read them. The metrics include old values,
        # which are not reported again.
        latest = scalars(trainer.callback_metrics)
        report(trainer.global_step, {name: value for name, value in latest.items() if self._reported.get(name) != value})
        self._reported = latest


def _check_resume(trainer: Any, batch_idx: int, saved_epoch: int | None) -> None:
    """Refuse a restart that has lost its position, and warn if its first batch may not be the one that followed the checkpoint."""
    loaders = trainer.fit_loop._combined_loader.flattened
    if batch_idx >= trainer.num_training_batches:
        warn_differs("Lightning has resumed with an extra batch", "set max_epochs instead of max_steps")
    elif batch_idx > 0 and all(hasattr(loader, "load_state_dict") for loader in loaders):
        warn_differs("Lightning has resumed within an epoch, by the state of the data loader", "save at the end of an epoch")
    elif batch_idx > 0:
        refuse_lost_state("Lightning has resumed within an epoch, where it does not restore its position", "save at the end of an epoch")
    elif saved_epoch not in (None, trainer.current_epoch):
        refuse_lost_state("Lightning has miscounted its epochs when it resumed", "save with every_n_epochs instead of every_n_train_steps")
    elif trainer.fit_loop._data_fetcher.length is None:
        warn_differs("Lightning has resumed with a data loader of unknown length", "give the dataset a __len__")
    elif any(getattr(loader, "persistent_workers", False) or getattr(loader, "generator", None) for loader in loaders):
        warn_differs("the data loader's own random state was not restored", "create it without generator and persistent_workers")


def _random_state_path(folder: Path, trainer: Any) -> Path:
    return folder / ".random-state" / f"{trainer.global_rank}{saving.SUFFIX}"


def _random_state(device: torch.device) -> dict[str, Any]:
    state = {"python": random.getstate(), "torch": torch.get_rng_state()}
    if numpy := sys.modules.get("numpy"):
        state["numpy"] = numpy.random.get_state()
    if device.type == "cuda":
        state["cuda"] = torch.cuda.get_rng_state(device)
    return state


def _set_random_state(state: dict[str, Any], device: torch.device) -> None:
    random.setstate(state["python"])
    torch.set_rng_state(state["torch"].clone())
    if "numpy" in state and (numpy := sys.modules.get("numpy")):
        numpy.random.set_state(state["numpy"])
    if "cuda" in state and device.type == "cuda":
        torch.cuda.set_rng_state(state["cuda"].clone(), device)
