"""What a checkpoint holds for one outermost loop, besides the positions: the script's objects, its files, and their audit."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from types import FrameType
from typing import Any

from weir.reproducible import agent, devices, hooks, parts, passes, renames, scopes
from weir.reproducible.audit.changes import Change
from weir.reproducible.audit.compare import ORDER
from weir.reproducible.audit.record import Audit, Findings, counting_wrappers
from weir.reproducible.failures import UnsavableState
from weir.reproducible.loaders import persistent
from weir.reproducible.outputs import Outputs, restore_files
from weir.reproducible.position import Position
from weir.reproducible.ranks import Ranks
from weir.reproducible.records import Checkpoint
from weir.reproducible.saver.state import Sources, State
from weir.reproducible.storage.catalog import Catalog

_SOURCE = "(the source of loop"
_ATTRIBUTES = "attributes of "
_REFERENCE = "docs/reference/scripts.md#what-is-saved"
_UNKNOWN_OPTIMIZER = "an optimizer did not exist when the outermost loop began; create it earlier, or pass it to checkpoint.keep"
_DATA_ORDER = "the order of the loop's source (shuffle with a DataLoader, or with a generator of its own)"


@dataclass(eq=False)
class Roots:
    """Where the driver of a loop knows its state to be. The names must be the same at every start.

    Attributes:
        named: Objects and scopes, in the order in which they were added.
        frame: The function that runs a plain loop.
        origin: The source of a plain loop, or a framework's trainer. No variable need refer to it.
        position: The current pass.
        iterator: The iterator of that pass.
        has_own_position: Whether the source of that pass saves its own position.
    """

    named: list[tuple[str, object]] = field(default_factory=list)
    frame: FrameType | None = None
    origin: object = None
    position: Position | None = None
    iterator: object = None
    has_own_position: bool = False

    def add(self, name: str, item: object) -> None:
        self.named.append((name, item))

    def add_attributes(self, name: str, item: object, include: scopes.Filter = lambda _: True) -> None:
        """Save the attributes of an object even if it belongs to a framework."""
        if hasattr(item, "__dict__"):
            self.named.append((name, scopes.Scope(vars(item), include)))

    def components(self) -> Collection[object]:
        return self.position.components.values() if self.position else ()


class Contents:
    """The state of the running loops.

    `outputs` is None if another rank stores the work directory. In the methods, `saved` is a whole checkpoint of this rank.
    """

    _state: State
    _audit: Audit

    def __init__(self, ranks: Ranks, directories: Sequence[str], outputs: Outputs | None) -> None:
        self._ranks = ranks
        self._directories = directories
        self._outputs = outputs
        self._loops: list[Roots] = []
        self._renames: dict[str, str] | None = None
        self._lost: list[str] = []  # what is known to be lost without a comparison
        self._has_saved = False
        self._generators: dict[str, object] = {}
        self._failure: Exception | None = None

    def enter(self, roots: Roots) -> dict[str, object]:
        """Add a loop, and return the random generators from which its loaders may draw."""
        self._loops.append(roots)
        if len(self._loops) == 1:
            try:
                self._state = State(self._saved_roots)
                self._audit = Audit(self._audited_roots, self._directories)
                self._generators = self._state.generators()
            except Exception as error:  # The script is healthy. Its ranks agree at their first save to do without checkpoints.
                self._failure = error
        return self._generators

    def leave(self, roots: Roots) -> None:
        if roots in self._loops:
            self._loops.remove(roots)
            if not self._loops and not self._failure:
                del self._state, self._audit  # They refer to this object, and to the script's frames.

    def capture_epoch(self) -> object:
        """Return what the top of the innermost loop's iteration needs when a restart runs it again."""
        with contextlib.suppress(Exception):  # It only prepares the way to a checkpoint.
            return self._state.capture_small()
        return None

    def restore_epoch(self, saved: Checkpoint, epoch: Any) -> None:
        rename = functools.partial(renames.apply, self._match_names(saved))
        if epoch:
            self._state.restore_small(saved["state"], epoch, rename)

    def capture(self, saved: Checkpoint, optimizers: Collection[int]) -> None:
        """Complete a checkpoint that has the positions. `optimizers` has the ids of those that have updated."""
        if self._failure:
            raise self._failure
        if not all(map(self._state.covers, optimizers)):
            raise UnsavableState(_UNKNOWN_OPTIMIZER)
        sources, outputs = self._sources(), self._outputs
        saved["state"] = self._state.capture(sources, optimizers, is_accumulating=hooks.is_accumulating())
        saved["audit"] = self._audit.record(sources.positioned, has_files=outputs is not None)
        saved["lost_in_workers"] = set(persistent.lost)
        saved["files"] = outputs.capture() if outputs else {}
        saved["names"] = renames.collect(saved["files"], outputs.setup() if outputs else (), self._state.names())
        if not self._has_saved:
            self._has_saved = True
            self._warn_of_gaps(saved, sources)

    def restore(self, saved: Checkpoint) -> None:
        rename = functools.partial(renames.apply, self._match_names(saved))
        self._state.restore(saved["state"], self._sources(), rename)
        files = {rename(name): entry and entry._replace(content=rename(entry.content)) for name, entry in saved["files"].items()}
        self._lost += [f"the file {name}" for name in restore_files(self._outputs, files, self._ranks)]

    def has_optimizer(self) -> bool:
        """Report whether the script may have had an optimizer when the outermost loop began."""
        return self._failure is not None or self._state.has_optimizer()

    def catalog(self, saved: Checkpoint) -> Catalog:
        """Return the list of what users can download."""
        return Catalog(self._state.modules(), saved["files"])

    def note_jump(self) -> None:
        """Note that the loop that is fetching now has skipped iterations."""
        self._lost += counting_wrappers(self._scopes())

    def audit(self, saved: Checkpoint) -> Findings:
        """Examine the state after a restore."""
        lost, unknown = self._audit.examine(saved["audit"], self._sources().positioned, self._match_names(saved))
        lost = [_DATA_ORDER if path == ORDER else path for path in lost]
        return Findings(lost + self._lost + sorted(saved["lost_in_workers"] | persistent.lost | parts.lost), unknown)

    def objects(self) -> list[object]:
        """Return the objects that the script reached at the loop's entry."""
        return self._state.objects()

    def changes(self, saved: Checkpoint, *, is_restored: bool) -> list[Change]:
        """Return how the setup differs from that of the start that saved."""
        return self._audit.changes(saved["audit"], is_restored=is_restored)

    def missing_parts(self, saved: Checkpoint) -> list[str]:
        """Return the lost state that `changes` cannot see: a framework's part, such as a callback, or a variable of the loop."""
        missing = [name.removeprefix(_ATTRIBUTES) for name in self._state.missing_roots(saved["state"]) if name.startswith(_ATTRIBUTES)]
        return [*missing, *self._audit.abandoned_variables(saved["audit"])]

    def keep_settings(self, saved: Checkpoint) -> None:
        """After a restore, bring back the settings of a framework's parts, such as the patience of a callback."""
        self._state.undo_loading(saved["state"], _ATTRIBUTES)

    def _warn_of_gaps(self, saved: Checkpoint, sources: Sources) -> None:
        """Warn of the state that a restart from the first checkpoint would lack, or could."""
        kept = [name for loop in self._loops if loop.frame for name, _ in loop.named]
        changed = self._audit.changed(saved["audit"], self._state.unsaved - sources.replayed)
        unsaved = list(dict.fromkeys([*(path for path in changed if not path.startswith(_SOURCE)), *self._state.unreadable(kept)]))
        if unsaved:
            agent.warn(
                f"checkpoints cannot hold {', '.join(agent.abridged(unsaved))}, so a restart may start over or fail; see {_REFERENCE}"
            )
        unreadable = [*self._audit.unreadable(saved["audit"]), *(saved["audit"].installed or ())]
        if unknown := [path for path in unreadable if path not in unsaved]:
            agent.warn(
                f"checkpoints may lack the state of {', '.join(agent.abridged(unknown))}, so a restart can change the result "
                f"if training depends on it; see {_REFERENCE}"
            )
        devices.warn_of_hidden_state(self._state.modules())

    def _match_names(self, saved: Checkpoint) -> dict[str, str]:
        """Return the new names of the saved files of all ranks. The first call is a collective."""
        if self._renames is None:
            setup = self._outputs.setup() if self._outputs else ()
            own = renames.match(saved["names"], saved["files"], setup, self._state.names_now(saved["state"]))
            self._renames = {old: new for each in (*self._ranks.gather(own), own) for old, new in each.items()}
        return self._renames

    def _sources(self) -> Sources:
        innermost = self._loops[-1]
        positioned = filter(parts.is_stateful, innermost.components() if innermost.has_own_position else ())
        return Sources({id(component) for loop in self._loops for component in loop.components()}, set(map(id, positioned)))

    def _scopes(self) -> dict[str, scopes.Scope]:
        return scopes.of_script(loop.frame for loop in self._loops if loop.frame)

    def _common_roots(self) -> dict[str, object]:
        roots: dict[str, object] = dict(self._scopes())
        for depth, loop in enumerate(self._loops, 1):
            roots[f"{_SOURCE} {depth})" if loop.frame else "(the trainer)"] = loop.origin
            roots.update(each for each in loop.named if not isinstance(each[1], scopes.Scope))
        return roots | passes.variables(self._replayed_iterator())

    def _replayed_iterator(self) -> object:
        innermost = self._loops[-1]
        return None if innermost.has_own_position else innermost.iterator

    def _audited_roots(self) -> dict[str, object]:
        """Return the roots without the attributes that a driver has selected, which would be a rule of the saver."""
        return self._common_roots() | {ORDER: passes.orders(self._replayed_iterator())}

    def _saved_roots(self) -> dict[str, object]:
        selected = {_ATTRIBUTES + name: item for loop in self._loops for name, item in loop.named if isinstance(item, scopes.Scope)}
        return self._common_roots() | selected
