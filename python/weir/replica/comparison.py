"""Compare a replica's state with that of replica 0, which every version contains."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import numpy as np
import torch

from weir._task.gang import Gang
from weir._task.optimizers import Values
from weir.replica.notes import Note, Notes
from weir.replica.other_optimizers import OtherOptimizers
from weir.replica.state import State

_FIRST_STEPS, _INTERVAL = 4, 64  # Checksums are compared in the first steps, and then in one step per interval.
# The number of summed values that are reserved at the end for the checksum of other optimizers' parameters. One counts
# the replicas that send a checksum, and four hold its bytes.
SUMMED = 5


class Comparison:
    """Reports state that the replicas should share, but do not."""

    def __init__(self, gang: Gang, state: State, kept: Mapping[str, Any], others: OtherOptimizers | None, notes: Notes) -> None:
        """`kept` has the shared objects of `opt.keep`. `others` is None outside a cluster."""
        self._gang, self._state, self._kept, self._others, self._notes = gang, state, kept, others, notes
        self._addends: list[int] = []  # what this replica adds to the SUMMED values in the current step

    def checksums(self, step: int, last: int) -> dict[str, int]:
        """Begin a step of the loop that ends with step `last`. Return the checksums to store with the state."""
        self._addends = []
        is_due = step <= _FIRST_STEPS or step % _INTERVAL == 0 or step == last
        if not is_due or self._gang.size == 1 or self._others is None:
            return {}
        if self._gang.sums and (checksum := self._others.checksum()) is not None:
            self._addends = [1, *checksum.to_bytes(SUMMED - 1, "little")]
        if any(isinstance(item, torch.nn.Module) for item in self._kept.values()):
            return {"modules": self._state.checksum_modules()}
        return {}

    def write(self, addends: Values) -> None:
        """Add this replica's checksum to the summed values."""
        if self._addends:
            addends[-SUMMED:] = self._addends

    def check_models(self, sums: Values) -> None:
        """Raise an error if other optimizers have made the models diverge.

        Every replica sees the sums. Replica 0 must, because after the last step the job waits for no other.
        """
        # A restart is known to lose the other optimizers' parameters.
        if not self._addends or self._others is None or Note.RESTART in self._notes:
            return
        if not np.array_equal(sums[-SUMMED:], sums[-SUMMED] * np.array(self._addends)):
            raise self._others.divergence()

    def check(self, stored: Mapping[str, Any], own: Mapping[str, Any], was_replaced: bool) -> None:
        """Compare the loaded dumps of replica 0 and this replica. `was_replaced` means that their initial parameters differed."""
        theirs, mine = stored.get("checksums", {}), own.get("checksums", {})
        differing = {name for name in theirs.keys() & mine.keys() if theirs[name] != mine[name]}
        if Note.KEPT not in self._notes:
            floats = not (was_replaced and self._gang.version == 1)  # A new moving average is a copy of the initial parameters.
            if "modules" in differing or not self._state.differing(stored, floats).isdisjoint(self._kept):
                self._notes.add(Note.KEPT)
        if stored["shared"] != own["shared"]:
            self._notes.add(Note.DISAGREEMENT)
