"""Apply Trainer's `save_total_limit` on every rank.

Trainer deletes old checkpoints on rank 0 and expects a shared file system, but each rank has its own work directory.
"""

from __future__ import annotations

import contextlib
import functools
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

from weir.reproducible import agent, best, guard
from weir.reproducible.ranks import Ranks

_COST = "only rank 0 deletes old checkpoints of Trainer"  # of an error in this module

_groups: dict[int, Ranks] = {}  # by the id of a Trainer whose `train` is running


def install(trainer_class: type) -> None:
    guard.wrap(trainer_class, "train", _train)


def _train(train: Callable[..., Any], trainer: Any, *arguments: Any, **keywords: Any) -> Any:
    with contextlib.ExitStack() as stack:
        with guard.Contained(_COST):
            if trainer.args.save_total_limit and hasattr(trainer, "_save_checkpoint") and best.spans_gang(trainer.args.world_size):
                _observe_saves(trainer.__class__)
                _groups[id(trainer)] = Ranks()
                stack.callback(_groups.pop, id(trainer), None)
        result = train(trainer, *arguments, **keywords)
        _follow_first_rank(trainer)  # At the end, Trainer may keep only the best.
        return result


@functools.cache
def _observe_saves(trainer_class: type) -> None:
    """Wrap the class in use, because a subclass may replace the method."""
    guard.wrap(trainer_class, "_save_checkpoint", _save_checkpoint)


def _save_checkpoint(save: Callable[..., Any], trainer: Any, *arguments: Any, **keywords: Any) -> Any:
    result = save(trainer, *arguments, **keywords)
    _follow_first_rank(trainer)
    return result


def _follow_first_rank(trainer: Any) -> None:
    """Delete the checkpoints in this rank's work directory that rank 0 has deleted."""
    if (ranks := _groups.get(id(trainer))) is None:
        return
    with ranks.contained(_COST):
        directory = Path(trainer.args.output_dir).resolve()
        present = {path.name for path in directory.glob("checkpoint-[0-9]*")}
        first_directory, kept = ranks.broadcast_object((directory, present), 0)
        if directory != first_directory and directory.is_relative_to(agent.directory()):
            for name in present - kept:
                shutil.rmtree(directory / name, ignore_errors=True)  # The ranks of one torchrun share it.
