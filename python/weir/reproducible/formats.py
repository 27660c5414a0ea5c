"""The formats of a script's checkpoints. A run keeps the one with which it began."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from weir.reproducible.contents import AuditedContents, Contents
from weir.reproducible.format1.contents import ListedContents
from weir.reproducible.format1.storage import ObjectStorage
from weir.reproducible.outputs import Outputs
from weir.reproducible.ranks import Ranks
from weir.reproducible.storage.common import Storage
from weir.reproducible.storage.packed import PackedStorage


class Format(NamedTuple):
    """The constructors take the work directory of each rank."""

    storage: Callable[[Path, Ranks, Sequence[str]], Storage]
    contents: Callable[[Ranks, Sequence[str], Outputs | None], Contents]
    reports_restores: bool  # to the agent, also those that fail
    saves_at_end: bool  # of a loop
    saves_gradients: bool


FORMATS = {
    1: Format(ObjectStorage, ListedContents, reports_restores=False, saves_at_end=False, saves_gradients=False),
    2: Format(PackedStorage, AuditedContents, reports_restores=True, saves_at_end=True, saves_gradients=True),
}
