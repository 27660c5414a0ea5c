"""A running loop of the script, as its driver sees it. Plain loops, Trainer and Lightning all drive a `Loop`."""

from __future__ import annotations

import contextlib
import math
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from weir._task import commits
from weir.reproducible import agent
from weir.reproducible.contents import Roots
from weir.reproducible.position import Position
from weir.reproducible.records import SavedLoop

if TYPE_CHECKING:
    from weir.reproducible.contents import Contents
    from weir.reproducible.journal import Journal
    from weir.reproducible.records import Checkpoint
    from weir.reproducible.revision import Revision


class Owner(Protocol):
    """What a loop needs of `recovery.Recovery`, which documents the members."""

    journal: Journal
    loops: list[Loop]
    contents: Contents
    saved: Checkpoint
    revision: Revision | None

    def guarded(self) -> contextlib.AbstractContextManager[None]: ...
    def may_save(self) -> bool: ...
    def begin_revision(self) -> None: ...
    def arrive(self, loop: Loop) -> None: ...
    def end_iteration(self, loop: Loop, *, has_trained: bool) -> None: ...
    def save_at_end(self) -> None: ...
    def leave(self, loop: Loop, error: BaseException | None) -> None: ...


class Loop:
    """A running loop. Its driver fills `roots`, calls `start`, `begin_pass` and `before_fetch`, and finally `close`.

    The driver does all of its own work within `guarded`.

    Attributes:
        saved: What the checkpoint has for this loop, until the loop has returned to that position.
        describe: Returns the data that the driver needs for that return.
        length: The number of iterations of a plain loop, if it is known.
    """

    position: Position

    def __init__(self, recovery: Owner, number: int, saved: SavedLoop | None) -> None:
        self.roots = Roots()
        self.saved = saved
        self.describe: Callable[[], object] = lambda: None
        self.number = number  # counts the earlier loops in the same iteration of the outer loop
        self.length: int | None = None
        self.inner_loops = 0
        self.leads_to_checkpoint = saved is not None
        self._recovery = recovery
        self._generators: dict[str, object] = {}
        self._first_step = recovery.journal.step  # the last step before the loop
        self._step = recovery.journal.step  # the last step before the current iteration
        self._has_fetched = False
        self._has_inner_loops = True  # until an iteration has trained without one

    def guarded(self) -> contextlib.AbstractContextManager[None]:
        """Return a context in which an error costs the checkpoints. Only on the way to a checkpoint does it fail the script."""
        return self._recovery.guarded()

    def next_index(self) -> int:
        """Return the index of the item that follows the next boundary."""
        return self.position.index + 1 if self._has_fetched else self.position.index

    def is_revised(self) -> bool:
        """Report whether the loop is returning to a checkpoint that other code has saved."""
        return self._recovery.revision is not None

    def is_innermost(self) -> bool:
        return self._recovery.loops[-1] is self

    def start(self) -> None:
        """Mark the end of the setup, which a restart repeats."""
        self._generators = self._recovery.contents.enter(self.roots)
        if self.saved and self._recovery.loops[0] is self:
            self._recovery.begin_revision()

    def begin_pass(self, *sources: object) -> None:
        """Begin a pass over some loaders, just before their iterators are created."""
        self.position = self.roots.position = Position(list(sources), self._generators, self.saved["position"] if self.saved else None)
        self._has_fetched = False

    def before_fetch(self, discard_item: Callable[[], object] | None, *, is_last: bool = False) -> None:
        """Mark the boundary between two iterations, where checkpoints are saved and restored.

        Args:
            discard_item: Fetches the data of one iteration. It is None if the source has restored its own position.
            is_last: Whether the loop has no later boundary.
        """
        recovery = self._recovery
        has_trained = recovery.journal.step > self._step
        if has_trained:
            recovery.journal.end_step()
        self._has_inner_loops = self.inner_loops > 0 or not has_trained
        if self.saved:
            self.saved = None
            if discard_item:
                self.position.replay(discard_item)
            recovery.arrive(self)
        else:
            self.position.index = self.next_index()
            self.position.mark()
            if has_trained:
                self._estimate_steps()
            recovery.end_iteration(self, has_trained=has_trained)
            if is_last and recovery.journal.step > self._first_step and recovery.loops == [self]:
                recovery.save_at_end()
        self.inner_loops = 0
        self._has_fetched = True
        self._step = recovery.journal.step

    def expect_steps(self, count: float) -> None:
        """Announce how many steps the whole loop takes, for the display of its progress."""
        if 0 < count < math.inf and commits.rank_and_size()[0] == 0:
            agent.announce_total(self._first_step + round(count))

    def _estimate_steps(self) -> None:
        """Extrapolate the steps so far to all iterations of the running loops."""
        done, total = 0, 1
        for loop in self._recovery.loops:
            if loop.length is None:
                return
            done = done * loop.length + loop.position.index
            total *= loop.length
        outermost = self._recovery.loops[0]
        outermost.expect_steps((self._recovery.journal.step - outermost._first_step) * total / max(done, 1))

    def capture_epoch(self) -> None:
        """Remember the values with which the current iteration begins, if a restart may have to run its top again."""
        epoch: object = {}
        if self._has_inner_loops and self._recovery.may_save():
            epoch = self._recovery.contents.capture_epoch()
        self.describe = lambda: epoch

    def restore_epoch(self) -> None:
        assert self.saved
        self._recovery.contents.restore_epoch(self._recovery.saved, self.saved["driver"])

    def close(self) -> None:
        error = sys.exc_info()[1]
        with self.guarded():
            self._recovery.leave(self, error)
