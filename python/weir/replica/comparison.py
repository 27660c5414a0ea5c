"""Compare a replica's state with that of replica 0, which every version contains."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import torch

from weir.gang import Gang
from weir.replica.notes import Note, Notes
from weir.replica.other_optimizers import OtherOptimizers
from weir.replica.state import State

_FIRST_STEPS, _INTERVAL = 4, 64  # Checksums are compared in the first steps, and then in one step per interval.


class Comparison:
    """Reports state that the replicas should share, but do not."""

    def __init__(self, gang: Gang, state: State, kept: Mapping[str, Any], others: OtherOptimizers | None, notes: Notes) -> None:
        """`kept` has the shared objects of `opt.keep`. `others` is None outside a cluster."""
        self._gang, self._state, self._kept, self._others, self._notes = gang, state, kept, others, notes

    def checksums(self, step: int, last: int) -> dict[str, int]:
        """Return the checksums to compare in a step of the loop that ends with step `last`."""
        is_due = step <= _FIRST_STEPS or step % _INTERVAL == 0 or step == last
        if not is_due or self._gang.size == 1 or self._others is None:
            return {}
        checksums = self._others.checksums()
        if any(isinstance(item, torch.nn.Module) for item in self._kept.values()):
            checksums["modules"] = self._state.checksum_modules()
        return checksums

    def check(self, stored: Mapping[str, Any], own: Mapping[str, Any], was_replaced: bool) -> None:
        """Compare the loaded dumps of replica 0 and this replica. `was_replaced` means that their initial parameters differed."""
        theirs, mine = stored.get("checksums", {}), own.get("checksums", {})
        differing = {name for name in theirs.keys() & mine.keys() if theirs[name] != mine[name]}
        if self._others and self._gang.sums and Note.RESTART not in self._notes:  # A restart is known to lose their parameters.
            self._others.refuse(differing)
        if Note.KEPT not in self._notes:
            floats = not (was_replaced and self._gang.version == 1)  # A new moving average is a copy of those parameters.
            if "modules" in differing or not self._state.differing(stored, floats).isdisjoint(self._kept):
                self._notes.add(Note.KEPT)
        if stored["shared"] != own["shared"]:
            self._notes.add(Note.DISAGREEMENT)
