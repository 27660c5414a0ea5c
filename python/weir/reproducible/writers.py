"""Name the series of TensorBoard writers that share a tag.

TensorBoard keeps the directories of writers apart. The first value of a second writer under a tag gives each writer a metric of
its own, such as `train/loss` and `validation/loss`. The tag itself remains a metric with the values of all writers.
"""

from __future__ import annotations

import collections
import contextlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from weir import task
from weir._task import commits
from weir.reproducible import agent, scores

_MAX_UNSHARED_VALUES = 100_000


class Scalar(NamedTuple):
    name: str
    step: int
    value: float


_directories: set[Path] = set()  # of all writers of this process
_owners: dict[str, Path] = {}  # the directory of each tag that only one writer has used
_unshared: collections.deque[Scalar] = collections.deque(maxlen=_MAX_UNSHARED_VALUES)  # the recent values of those tags
_series: dict[str, list[str]] = {}  # the metrics of each shared tag


def register(directory: str | os.PathLike[str]) -> Path:
    """Note the directory of a writer, and return its absolute path."""
    path = Path(os.path.abspath(directory))  # noqa: PTH100 - resolving links would change the names
    _directories.add(path)
    return path


def separate(directory: Path, scalar: Scalar) -> list[Scalar]:
    """Record a scalar of a writer. Return the values for the writers' own metrics, including earlier ones if the tag becomes shared."""
    tag, earlier = scalar.name, []
    if tag not in _series:
        owner = _owners.setdefault(tag, directory)
        if owner == directory:
            _unshared.append(scalar)
            scores.record(scalar.step, {tag: scalar.value})
            return []
        name = _add_series(tag, owner)
        scores.rename(tag, name)
        earlier = [each._replace(name=name) for each in _unshared if each.name == tag]
    name = _add_series(tag, directory)
    scores.record(scalar.step, {name: scalar.value})
    return [*earlier, scalar._replace(name=name)]


def _add_series(tag: str, directory: Path) -> str:
    name = f"{_label(directory)}/{tag}"
    names = _series.setdefault(tag, [])
    if name not in names:
        names.append(name)
        if len(names) == 2 and commits.rank_and_size()[0] == 0:
            agent.log(f"several TensorBoard writers log {tag}; their metrics are {names[0]} and {names[1]}")
        _announce([tag])
    return name


def _label(directory: Path) -> str:
    """Return the name of a writer's directory, with as many parents as it takes to differ from the other writers."""
    others = _directories - {directory}
    for length in range(1, len(directory.parts)):
        if all(other.parts[-length:] != directory.parts[-length:] for other in others):
            return "/".join(directory.parts[-length:])
    return "/".join(directory.parts[1:])


def _announce(tags: Iterable[str]) -> None:
    if commits.rank_and_size()[0] != 0:
        return
    with contextlib.suppress(OSError):  # The disk is full.
        for tag in tags:
            task.annotate(series={tag: sorted(_series[tag])})


def state_dict() -> dict[str, list[str]]:
    """Return the shared tags for a checkpoint. Directories are left out, because their names may contain the time of a start."""
    return {tag: list(names) for tag, names in _series.items()}


def load_state_dict(saved: dict[str, list[str]]) -> None:
    _series.update(saved)
    _announce(saved)
