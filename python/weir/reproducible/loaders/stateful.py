"""Decide whether a source's own state_dict restores its position exactly, which spares the replay."""

from __future__ import annotations

from typing import Any

from torch.utils.data import DataLoader, IterableDataset

from weir.reproducible import introspection
from weir.reproducible.parts import is_stateful

_MAX_DEPTH = 4


def saves_position(source: Any) -> bool:
    if not is_stateful(source) or hasattr(source, "base_dataloader"):  # Accelerate's wrapper has already fetched the next batch.
        return False
    if not isinstance(source, DataLoader):
        return not _has_inexact_stream(source, 0)
    if source.num_workers > 0:  # StatefulDataLoader does not restore their random state.
        return False
    # It would read a stream without a state again by itself, with other random numbers and without reporting progress.
    return not isinstance(source.dataset, IterableDataset) or saves_position(source.dataset)


def _has_inexact_stream(reader: object, depth: int) -> bool:
    """Report whether a reader is a stream of Hugging Face Datasets, or may pass on the state of one.

    That state lacks the buffer of a shuffle. Once loaded, it also applies to every later pass, unless the script sets the epoch.
    """
    if introspection.derives_from(type(reader), ("datasets.iterable_dataset.",)):
        return True
    attributes = introspection.attributes(reader)
    return depth < _MAX_DEPTH and any(_has_inexact_stream(inner, depth + 1) for inner in attributes.values() if is_stateful(inner))
