"""Save and restore the state of each loop separately."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any

from weir.reproducible import agent, scopes
from weir.reproducible.contents import UNKNOWN_OPTIMIZER, Roots
from weir.reproducible.format1.state import State
from weir.reproducible.format1.variables import Variables
from weir.reproducible.outputs import Outputs, restore_files
from weir.reproducible.ranks import Ranks
from weir.reproducible.records import Checkpoint


class ListedContents:
    """Implements `contents.Contents` for format 1."""

    def __init__(self, ranks: Ranks, directories: Sequence[str], outputs: Outputs | None) -> None:
        self._ranks = ranks
        self._outputs = outputs
        self._states: dict[Roots, State] = {}  # from the outermost loop to the innermost

    def enter(self, roots: Roots) -> dict[str, object]:
        state = State(self._innermost() if self._states else None)
        if roots.frame:
            state.add_frame(roots.frame)
        for name, item in roots.named:
            if isinstance(item, scopes.Locals):
                state.add(name, Variables(item))
            elif isinstance(item, scopes.Scope):
                state.add_scope(name, item)
            else:
                state.add(name, item)
        self._states[roots] = state
        return state.generators

    def leave(self, roots: Roots) -> None:
        self._states.pop(roots, None)

    def capture_epoch(self) -> object:
        return self._innermost().capture_numbers()

    def restore_epoch(self, saved: Checkpoint, epoch: Any) -> None:
        self._innermost().restore(epoch)

    def capture(self, saved: Checkpoint, optimizers: Collection[int]) -> None:
        states = list(self._states.values())
        if not all(map(states[0].covers, optimizers)):
            raise ValueError(UNKNOWN_OPTIMIZER)
        sources = {id(component) for roots in self._states for component in roots.components()}
        saved["files"] = self._outputs.capture() if self._outputs else {}
        directories = {str(agent.directory() / parent) for name in saved["files"] for parent in Path(name).parents[:-1]}
        for loop, state in zip(saved["loops"], states, strict=True):
            loop["state"] = state.capture(sources, directories)

    def restore(self, saved: Checkpoint) -> None:
        for loop, state in zip(saved["loops"], self._states.values(), strict=True):
            state.restore(loop["state"])
        restore_files(self._outputs, saved["files"], self._ranks)

    def has_optimizer(self) -> bool:
        return True

    def catalog(self, saved: Checkpoint) -> None:
        return None

    def note_jump(self) -> None:
        pass

    def audit(self, saved: Checkpoint) -> None:
        return None

    def _innermost(self) -> State:
        return next(reversed(self._states.values()))
