"""Restore the state of each loop separately."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from weir.reproducible import scopes
from weir.reproducible.contents import Contents, Roots
from weir.reproducible.format1.state import State
from weir.reproducible.format1.variables import Variables
from weir.reproducible.outputs import Outputs, restore_files
from weir.reproducible.ranks import Ranks
from weir.reproducible.records import Checkpoint, SavedPosition


class UpgradingContents(Contents):
    """The outermost loop in which `saved` was written.

    The base class has its baseline from before the restore, so its checkpoints include everything that the restore has changed.
    """

    def __init__(self, ranks: Ranks, directories: Sequence[str], outputs: Outputs | None, saved: Checkpoint) -> None:
        super().__init__(ranks, directories, outputs)
        self._positions = [loop["position"] for loop in saved["loops"]]  # empty after the restore
        self._states: dict[Roots, State] = {}  # from the outermost loop to the innermost

    def enter(self, roots: Roots) -> dict[str, object]:
        generators = super().enter(roots)
        if len(self._states) >= len(self._positions):
            return generators
        position = self._positions[len(self._states)]
        state = self._states[roots] = _find_state(roots, self._innermost() if self._states else None)
        return generators | _rename_generators(position, state.generators, generators)

    def leave(self, roots: Roots) -> None:
        self._states.pop(roots, None)
        super().leave(roots)

    def restore_epoch(self, saved: Checkpoint, epoch: Any) -> None:
        self._innermost().restore(epoch)

    def restore(self, saved: Checkpoint) -> None:
        for loop, state in zip(saved["loops"], self._states.values(), strict=True):
            state.restore(loop["state"])
        restore_files(self._outputs, saved["files"], self._ranks)
        self._positions, self._states = [], {}

    def _innermost(self) -> State:
        return next(reversed(self._states.values()))


def _find_state(roots: Roots, outer: State | None) -> State:
    state = State(outer)
    if roots.frame:
        state.add_frame(roots.frame)
    for name, item in roots.named:
        if isinstance(item, scopes.Locals):
            state.add(name, Variables(item))
        elif isinstance(item, scopes.Scope):
            state.add_scope(name, item)
        else:
            state.add(name, item)
    return state


def _rename_generators(position: SavedPosition, listed: Mapping[str, object], current: Mapping[str, object]) -> dict[str, object]:
    """Give the random states of a position their current names, and return the listed generators that have none.

    The next checkpoints copy these states for as long as the pass continues.
    """
    names = {id(generator): name for name, generator in current.items()}
    for states in position["start"]["random"], *position["marks"].values():
        states.update({names[id(each)]: states[name] for name, each in listed.items() if name in states and id(each) in names})
    return {name: generator for name, generator in listed.items() if id(generator) not in names}
