"""Give every rank the best checkpoint of Trainer or Lightning.

Both save it on rank 0 and expect a shared file system, but each rank has its own work directory. This also applies to a
training that Weir does not resume.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

import torch.distributed as dist

from weir.reproducible import agent, guard, libraries, sharing
from weir.reproducible.ranks import Ranks

# No rank reads these files of another rank to load Trainer's best model.
_TRAINING_STATE = ("optimizer.*", "optimizer_*/*", "*_optim_states.pt", "rng_state*.pth")

_COST = "only rank 0 has the best checkpoint"  # of an error in this module

_training: list[object] = []  # the Trainers whose `train` is running on all ranks
_copies: dict[str, str] = {}  # this rank's copies of Lightning's checkpoints, by their path on rank 0


def spans_gang(world_size: int) -> bool:
    """Report whether a framework trains on all of several ranks, which then all join a collective."""
    return world_size > 1 and dist.is_initialized() and dist.get_world_size() == world_size


def install_trainer(trainer_class: type) -> None:
    """Share the best checkpoint before Trainer loads it, or else when `train` returns."""
    guard.wrap(trainer_class, "train", _train)


def _train(train: Callable[..., Any], trainer: Any, *arguments: Any, **keywords: Any) -> Any:
    is_shared = False
    with guard.Contained(_COST):
        is_shared = _prepare_trainer(trainer)
    if not is_shared:
        return train(trainer, *arguments, **keywords)
    _training.append(trainer)
    try:
        result = train(trainer, *arguments, **keywords)
    finally:
        _training.pop()
    if not trainer.args.load_best_model_at_end:
        _share_trainer_checkpoint(trainer)
    return result


def _prepare_trainer(trainer: Any) -> bool:
    """Report whether a training has a best checkpoint to share."""
    import transformers

    if not trainer.args.metric_for_best_model or not spans_gang(trainer.args.world_size):
        return False
    if obstacle := libraries.obstacle("Transformers", transformers.__version__, libraries.TRANSFORMERS_BEST, trainer):
        agent.warn(f"{_COST}, because {obstacle}")
        return False
    _wrap_methods(trainer.__class__)
    return True


@functools.cache
def _wrap_methods(trainer_class: type) -> None:
    """Wrap the class in use, because a subclass may replace these methods."""
    guard.call_after(trainer_class, "_save_checkpoint", _note_checkpoint, _COST)
    guard.wrap(trainer_class, "_load_best_model", _load_best_model)


def _note_checkpoint(trainer: Any, model: Any, trial: Any = None, *_: object, **__: object) -> None:
    """Note a new best checkpoint. Trainer does so only on the ranks that see its directory."""
    state = trainer.state
    if state.best_global_step and state.best_global_step == state.global_step:
        directory = trainer._get_output_dir(trial)
        state.best_model_checkpoint = os.path.join(directory, f"checkpoint-{state.global_step}")  # noqa: PTH118 - as Trainer spells it


def _load_best_model(load: Callable[[Any], None], trainer: Any) -> None:
    if trainer in _training:  # Afterward, the script may call it on one rank.
        _share_trainer_checkpoint(trainer)
    load(trainer)


def _share_trainer_checkpoint(trainer: Any) -> None:
    ranks = Ranks()
    with ranks.contained(_COST):
        best = trainer.state.best_model_checkpoint
        directory = Path(best).parent if best else Path(trainer.args.output_dir)
        for name in sorted({Path(path).name for path in ranks.gather(best) if path}):  # A metric may differ between ranks.
            sharing.share(ranks, directory / name, directory / name, _TRAINING_STATE)


def install_lightning(pl: ModuleType) -> None:
    """Share the best checkpoints at the end of `fit`.

    Lightning gives every rank an absolute path in the work directory of rank 0. Outside `fit`, `best_model_path` names
    the rank's own copy instead.
    """
    if not libraries.obstacle("Lightning", pl.__version__, libraries.LIGHTNING, pl):  # Otherwise the driver has warned.
        guard.wrap(pl.loops._FitLoop, "run", functools.partial(_fit, pl))
        guard.wrap(pl.callbacks.ModelCheckpoint, "load_state_dict", _load_saver)


def _fit(pl: ModuleType, run: Callable[[Any], None], fit_loop: Any) -> None:
    savers: list[Any] = []
    with guard.Contained(_COST):
        savers = _prepare_savers(pl, fit_loop.trainer)
    run(fit_loop)
    if savers:
        ranks = Ranks()
        with ranks.contained(_COST):
            for saver in savers:
                _share_lightning_checkpoint(ranks, saver)


def _prepare_savers(pl: ModuleType, trainer: Any) -> list[Any]:
    """Return the callbacks whose best checkpoints must be shared."""
    savers = [saver for saver in trainer.checkpoint_callbacks if isinstance(saver, pl.callbacks.ModelCheckpoint)]
    for saver in savers:  # Ranks must agree on the path while they save.
        saver.best_model_path = _original(saver.best_model_path)
    return savers if spans_gang(trainer.world_size) else []


def _original(path: str) -> str:
    return next((original for original, copy in _copies.items() if copy == path), path)


def _share_lightning_checkpoint(ranks: Ranks, saver: Any) -> None:
    best, first_directory = ranks.broadcast_object((saver.best_model_path, agent.directory()), 0)
    if not best:
        return
    source = target = Path(best)
    if source.is_relative_to(first_directory):
        target = agent.directory() / source.relative_to(first_directory)
    if sharing.share(ranks, source, target) and target != source:
        saver.best_model_path = _copies[best] = str(target)


def _load_saver(load: Callable[..., None], saver: Any, *arguments: Any, **keywords: Any) -> None:
    """Keep the path of the best checkpoint when `test` or `validate` restores the callback from it.

    The stored path is in the work directory of rank 0, possibly that of an earlier start.
    """
    current = saver.best_model_path
    load(saver, *arguments, **keywords)
    stored = saver.best_model_path
    is_elsewhere = stored in _copies or not os.access(stored, os.R_OK)
    if is_elsewhere and Path(stored).name == Path(current).name:
        saver.best_model_path = current
