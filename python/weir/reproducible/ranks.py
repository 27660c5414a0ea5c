"""Collectives for checkpoints. They have their own group on the CPU, so they never wait for a GPU or mix with the script's."""

from __future__ import annotations

import datetime
from typing import Any, TypeVar

import torch
import torch.distributed as dist

from weir import commits

T = TypeVar("T")

_TIMEOUT = datetime.timedelta(days=7)  # One rank may evaluate for hours. The loss of a rank ends the wait at once.


class Ranks:
    """All ranks of the script. Every rank must create it, and make the same calls."""

    def __init__(self) -> None:
        self.rank, self.size = commits.rank_and_size()
        self._group = dist.new_group(backend="gloo", timeout=_TIMEOUT) if self.size > 1 else None

    def any(self, *flags: bool) -> list[bool]:
        """Return, for each flag, whether it is set on any rank."""
        counts = torch.tensor(flags, dtype=torch.int32, device="cpu")
        if self._group is not None:
            dist.all_reduce(counts, group=self._group)
        return [count > 0 for count in counts.tolist()]

    def barrier(self) -> None:
        """Wait for all ranks."""
        self.any(False)

    def gather(self, value: T) -> list[T]:
        """Return the value of each rank."""
        values: list[Any] = [value] * self.size
        if self._group is not None:
            dist.all_gather_object(values, value, group=self._group)
        return values
