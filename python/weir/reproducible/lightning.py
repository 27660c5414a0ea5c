"""Resume PyTorch Lightning.

Lightning's own resumption does not restore the position within an epoch, and skips or repeats hooks, depending on where the
checkpoint was saved. Here Lightning never learns of the restart: it begins with the epoch of the checkpoint, and the `Loop`
restores everything before the first batch.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
from collections.abc import Callable, Mapping
from types import ModuleType
from typing import Any

from weir.reproducible import guard, libraries, recovery
from weir.reproducible.loop import Loop


def install(pl: ModuleType) -> None:
    """Make `fit` resumable, in either distribution of Lightning."""
    if obstacle := libraries.obstacle("Lightning", pl.__version__, libraries.LIGHTNING, pl):
        recovery.decline(obstacle)
        return
    guard.wrap(pl.loops._FitLoop, "run", functools.partial(_run, pl))


def _run(pl: ModuleType, run: Callable[[Any], None], fit_loop: Any) -> None:
    loop = recovery.enter(lambda: _obstacle(pl, fit_loop.trainer))
    if loop is None:
        run(fit_loop)
        return
    with contextlib.ExitStack() as stack:
        stack.callback(loop.close)
        with loop.guarded():
            libraries.warn_if_untested("Lightning", pl.__version__)
            driver = _Driver(pl, fit_loop.trainer, loop)
            for owner, name, wrapper in (
                (fit_loop, "on_run_start", driver.start_training),
                (fit_loop.epoch_loop, "on_run_start", driver.start_epoch),
                (fit_loop.epoch_loop, "advance", driver.run_batch),
                (fit_loop.epoch_loop._results, "update_metrics", driver.update_metric),
            ):
                stack.enter_context(libraries.replaced(owner, name, functools.partial(wrapper, getattr(owner, name))))
        run(fit_loop)


def _obstacle(pl: ModuleType, trainer: Any) -> str:
    if trainer.ckpt_path or any(recovery.is_stored(getattr(saver, "dirpath", None)) for saver in trainer.checkpoint_callbacks):
        return "it resumes from its own checkpoints"
    if not _is_supported(pl, trainer.strategy):
        return f"it uses {type(trainer.strategy).__name__}; resume with weir.callbacks.LightningCallback instead"
    if "dataloader_iter" in inspect.signature(trainer.lightning_module.training_step).parameters:
        return "its training_step takes dataloader_iter; take a batch instead"
    return libraries.obstacle("Lightning", pl.__version__, libraries.LIGHTNING_TRAINER, trainer)


def _is_supported(pl: ModuleType, strategy: object) -> bool:
    if type(strategy) in (pl.strategies.DDPStrategy, pl.strategies.SingleDeviceStrategy):
        return True
    return isinstance(strategy, (pl.strategies.FSDPStrategy, getattr(pl.strategies, "ModelParallelStrategy", ())))


class _Driver:
    """Drives a loop whose iterations are Lightning's training batches."""

    def __init__(self, pl: ModuleType, trainer: Any, loop: Loop) -> None:
        self._pl = pl
        self._trainer = trainer
        self._loop = loop
        self._sums: dict[str, dict[str, object]] = {}  # the saved sums of the epoch's metrics that are not yet logged again
        loop.describe = lambda: trainer.current_epoch

    def state_dict(self) -> dict[str, Any]:
        fit_loop = self._trainer.fit_loop
        progress = fit_loop.state_dict()
        progress["state_dict"].pop("combined_loader", None)  # The loop's position covers the loaders.
        results = fit_loop.epoch_loop._results.items()
        sums = {key: {name: getattr(m, name) for name in m._defaults} for key, m in results if m.is_tensor and m.meta.on_epoch}
        schedulers = [config.scheduler.state_dict() for config in self._trainer.lr_scheduler_configs]  # A callback may replace them.
        return {"progress": progress, "schedulers": schedulers, "should_stop": self._trainer.should_stop, "sums": self._sums | sums}

    def load_state_dict(self, saved: dict[str, Any]) -> None:
        _load_progress(self._pl, self._trainer.fit_loop, saved["progress"], "")
        for config, state in zip(self._trainer.lr_scheduler_configs, saved["schedulers"], strict=True):
            config.scheduler.load_state_dict(state)
        self._trainer.should_stop = saved["should_stop"]
        self._sums = saved["sums"]

    def start_training(self, on_run_start: Callable[[], None]) -> None:
        on_run_start()
        with self._loop.guarded():
            self._start()

    def _start(self) -> None:
        self._add_roots()
        self._loop.expect_steps(self._trainer.estimated_stepping_batches)
        self._loop.start()
        if self._loop.saved:
            progress = self._trainer.fit_loop.epoch_progress.current
            progress.ready = progress.started = progress.processed = progress.completed = self._loop.saved["driver"]

    def _add_roots(self) -> None:
        pl, trainer, roots = self._pl, self._trainer, self._loop.roots
        roots.origin = trainer
        roots.add("progress", self)
        roots.add("model", trainer.strategy.model)
        roots.add("optimizers", trainer.optimizers)
        roots.add("precision", trainer.precision_plugin)
        roots.add("datamodule", trainer.datamodule)
        roots.add_attributes("trainer", trainer, lambda name: name == "accumulate_grad_batches")
        roots.add_attributes("metrics", trainer._logger_connector, lambda name: name != "trainer")
        roots.add_attributes("epoch", trainer.fit_loop.epoch_loop, lambda name: name == "_results")
        for i, callback in enumerate(trainer.callbacks):
            if not isinstance(callback, pl.callbacks.ProgressBar):
                name = f"callback {i} ({type(callback).__name__})"
                roots.add(name, callback)
                roots.add_attributes(name, callback, lambda name: name != "_last_time_checked")  # It is from this machine's clock.
        for i, logger in enumerate(trainer.loggers):
            if isinstance(logger, pl.loggers.CSVLogger) and trainer.is_global_zero:  # Its columns must match the restored file.
                roots.add_attributes(f"logger {i}", logger.experiment)

    def start_epoch(self, on_run_start: Callable[[Any], None], fetcher: Any) -> None:
        self._sums = {}
        with self._loop.guarded():
            self._loop.begin_pass(*fetcher.combined_loader.flattened)
        on_run_start(fetcher)

    def run_batch(self, advance: Callable[[Any], None], fetcher: Any) -> None:
        self._loop.roots.iterator = fetcher
        with self._loop.guarded():
            self._loop.before_fetch(fetcher.__next__, is_last=self._is_last_step())
        advance(fetcher)

    def _is_last_step(self) -> bool:
        """Report whether the next batch begins the last step."""
        trainer, index = self._trainer, self._loop.next_index()
        if index % trainer.accumulate_grad_batches != 0:
            return False
        ends_epoch = index + trainer.accumulate_grad_batches >= trainer.num_training_batches
        return bool(trainer.global_step + 1 == trainer.max_steps or (ends_epoch and trainer.current_epoch + 1 == trainer.max_epochs))

    def update_metric(self, update: Callable[..., None], key: str, *arguments: Any, **keywords: Any) -> None:
        """Restore the sums of a metric when Lightning creates it. A checkpoint of format 1 lacks the metric itself."""
        if key in self._sums:
            vars(self._trainer.fit_loop.epoch_loop._results[key]).update(self._sums.pop(key))
        update(key, *arguments, **keywords)


def _load_progress(pl: ModuleType, loop: Any, saved: Mapping[str, Any], prefix: str) -> None:
    """Load the counters of a loop and its inner loops. Unlike load_state_dict, it does not mark them as restarting."""
    loop._load_from_state_dict(saved, prefix)
    for name, inner in vars(loop).items():
        if isinstance(inner, pl.loops._Loop):
            _load_progress(pl, inner, saved, f"{prefix}{name}.")
