"""Save checkpoints between the iterations of a script's loops, and return a restarted script to the last one.

A restarted script runs from its first line. Each loop on the way to the checkpoint jumps to its saved iteration, and the
innermost one then restores all state in place. Plain loops, Trainer and Lightning all drive a `Loop`.
"""

from __future__ import annotations

import atexit
import enum
import functools
import math
import os
import socket
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypedDict

import torch
import torch.distributed as dist

from weir import task
from weir._task import commits
from weir.replica.files import OpenFiles
from weir.reproducible import agent, hooks, interval, journal, libraries, peers, scores, sigterm, writers
from weir.reproducible.contents import AuditedContents, Contents, Roots
from weir.reproducible.format1.contents import ListedContents
from weir.reproducible.format1.storage import ObjectStorage
from weir.reproducible.outputs import Outputs
from weir.reproducible.position import Position
from weir.reproducible.ranks import Ranks, Rendezvous
from weir.reproducible.revision import Revision
from weir.reproducible.storage.common import FORMAT, Header, Storage, UnsavableState
from weir.reproducible.storage.packed import PackedStorage
from weir.reproducible.storage.upload import Upload
from weir.reproducible.writes import Writes

_STATE_PER_WEIGHT = 3  # the size of a checkpoint relative to the weights, as with Adam
_MAX_ACCUMULATED_BATCHES = 4096


class Phase(enum.Enum):
    """What a rank does with its checkpoint. It passes through the phases in this order, and may skip any."""

    REPEATING = enum.auto()  # The checkpoint belongs to a later outermost loop. Steps are verified, and nothing is saved.
    RETURNING = enum.auto()  # The loops are jumping to their saved iterations. The journal is paused.
    SAVING = enum.auto()  # The ranks vote on checkpoints. Only in this phase does a notice replace SIGTERM.
    STOPPING = enum.auto()  # A notice has caused a save. One more step gives the restart something to verify.
    NOT_SAVING = enum.auto()  # Checkpoints are turned off, or impossible.


class SavedLoop(TypedDict):
    number: int
    position: dict[str, Any]
    driver: Any  # the result of Loop.describe


class Loop:
    """A running loop. Its driver fills `roots`, calls `start`, `begin_pass` and `before_fetch`, and finally `close`.

    Attributes:
        saved: What the checkpoint has for this loop, until the loop has returned to that position.
        describe: Returns the data that the driver needs for that return.
        length: The number of iterations of a plain loop, if it is known.
    """

    position: Position

    def __init__(self, recovery: Recovery, number: int, saved: SavedLoop | None) -> None:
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
        if self._has_inner_loops and self._recovery.phase is not Phase.NOT_SAVING:
            epoch = self._recovery.contents.capture_epoch()
        self.describe = lambda: epoch

    def restore_epoch(self) -> None:
        assert self.saved
        self._recovery.contents.restore_epoch(self._recovery.saved, self.saved["driver"])

    def close(self) -> None:
        self._recovery.leave(self)


class Recovery:
    """The checkpoints of one rank.

    Attributes:
        loops: The running loops, from the outermost to the innermost.
        contents: The state of those loops. It exists while one runs.
        saved: The checkpoint, in the phase RETURNING.
    """

    contents: Contents

    def __init__(self, record: journal.Journal) -> None:
        self.journal = record
        self.loops: list[Loop] = []
        self.saved: dict[str, Any] = {}
        self._began_at = time.monotonic()  # when training would have begun without restarts
        self._interval = interval.Interval(os.environ.get(interval.VARIABLE, ""), self._began_at)
        self._votes = interval.VoteSchedule(self._began_at)
        self._ranks = Ranks()
        self._note_process_group()
        places = self._ranks.gather((socket.gethostname(), str(agent.directory())))
        self._owns_directory = places.index(places[self._ranks.rank]) == self._ranks.rank  # The ranks of one torchrun share it.
        self._directories = [directory for _, directory in places]
        self._outputs: Outputs | None = None
        self._writes = Writes()
        self._earlier_obstacle = ""  # to starting over, as the restored checkpoint has recorded it
        self._finished_loops = 0
        self.revision: Revision | None = None  # It exists on the way to a checkpoint that other code has saved.
        folder = Path(os.environ["WEIR_CHECKPOINTS"])
        restored = Header.read(folder)
        self._header = restored or Header(FORMAT if agent.plan().get("audit") else 1, 0, self._ranks.size, 0)
        self._storage: Storage = (ObjectStorage if self._header.format == 1 else PackedStorage)(folder, self._ranks, self._directories)
        self._upload: Upload | None = None  # At most one is in progress.
        self.phase = Phase.REPEATING if restored else self._training_phase()
        if self._header.ranks != self._ranks.size:
            raise RuntimeError(
                f"checkpoint: it has {self._header.ranks} ranks, and the script now has {self._ranks.size}; use a fixed number"
            )
        record.is_located = True
        commits.enable()

    def _note_process_group(self) -> None:
        self._world = dist.group.WORLD
        self._rendezvous = Rendezvous(self._ranks) if self._ranks.size > 1 and agent.plan().get("audit") else None

    def _training_phase(self) -> Phase:
        return Phase.NOT_SAVING if self._interval.never or agent.plan().get("local") else Phase.SAVING

    def enter(self) -> Loop:
        """Begin a loop."""
        if self.loops:
            number = self.loops[-1].inner_loops
            self.loops[-1].inner_loops += 1
        else:
            number = self._finished_loops
            self._enter_outermost()
        self.loops.append(Loop(self, number, self._saved_loop(number)))
        return self.loops[-1]

    def _saved_loop(self, number: int) -> SavedLoop | None:
        """Return what the checkpoint has for a loop that begins now, if the checkpoint was saved within it."""
        if self.phase is not Phase.RETURNING:
            return None
        if not all(outer.leads_to_checkpoint and outer.saved is None for outer in self.loops):
            return None
        saved: SavedLoop = self.saved["loops"][len(self.loops)]
        return saved if saved["number"] == number else None

    def _enter_outermost(self) -> None:
        if dist.group.WORLD is not self._world and dist.is_initialized():  # The script has created its process group again.
            self._ranks.connect()
            self._note_process_group()
        self.journal.end_step()
        self.journal.optimizers.clear()
        sigterm.shield_script()
        self._outputs = Outputs(agent.directory(), self._storage) if self._owns_directory else None
        if self._header.format == 1:
            self.contents = ListedContents(self._ranks, self._outputs)
        else:
            self.contents = AuditedContents(self._ranks, self._directories, self._outputs)
        if self.phase is not Phase.REPEATING:
            agent.accept_notice(self.phase is Phase.SAVING)
        elif self._header.loop == self._finished_loops:
            self.saved = self._storage.read(self._header)
            self.phase = Phase.RETURNING
            self.journal.paused = True
        else:
            agent.warn("a restart repeats the loops that had finished before its checkpoint; if they are epochs, use checkpoint.epochs")

    def leave(self, loop: Loop) -> None:
        """End a loop."""
        self.loops.remove(loop)
        self.contents.leave(loop.roots)
        if not self.loops:
            del self.contents  # It keeps the script's objects alive.
            self._finished_loops += 1
            agent.accept_notice(False)
        if self.phase is Phase.RETURNING and loop.leads_to_checkpoint:
            self._abandon_return(sys.exc_info()[1])

    def _abandon_return(self, error: BaseException | None) -> None:
        """Fail a start that has left its loop on the way to the checkpoint, and let the script start over."""
        self.phase = Phase.NOT_SAVING
        # An exception would be ignored in a generator that a break closes, and the script would publish untrained weights.
        atexit.register(os._exit, 1)
        if isinstance(error, Exception):
            lost = f"its state, after {type(error).__name__}: {error}"
            is_own_failure = not isinstance(error, RuntimeError) or str(error).startswith("checkpoint:")  # and not a collective's
        else:
            agent.warn("the script failed or left its loop before it had reached its checkpoint; run the same loops at every start")
            lost = "the position of its loop"
            is_own_failure = False
        if self._header.format > 1 and (is_own_failure or self._ranks.size == 1 or agent.plan().get("cautious")):
            self.journal.record_restore(self._header.step, self.saved["seconds"], [lost], self.saved["obstacle"])

    def begin_revision(self) -> None:
        """Check the setup against the checkpoint, if other code has saved that."""
        if isinstance(self.contents, AuditedContents) and self._header.step == agent.plan().get("revised_after"):
            self.revision = Revision(self.contents, self.saved, self._ranks, self.journal)
            self.revision.check_fit()
            if agent.plan().get("accepts_changes"):
                self.saved["obstacle"] = "its first steps ran with code that trains differently"

    def arrive(self, loop: Loop) -> None:
        """Note that a loop is at its saved iteration, and restore the checkpoint if that loop is the innermost."""
        is_innermost = len(self.loops) == len(self.saved["loops"])
        if is_innermost:
            self._writes.settle()
            loop.position.restore_other_workers()
            self.contents.restore(self.saved)
        loop.position.return_to_mark()
        if isinstance(self.contents, AuditedContents):
            if loop.position.index > 0:
                self.contents.note_jump()
            if is_innermost:
                lost = self.contents.audit(self.saved)
                if self.revision:
                    self.revision.apply()
                self._report_audit(lost)
        if is_innermost:
            self._resume()

    def _report_audit(self, lost: list[str]) -> None:
        """Record what any rank lacks."""
        lost = lost + [f"the file {name}, which was being written" for name in self.saved["unfinished"]]
        reports = self._ranks.gather((lost, self.saved["seconds"], self.saved["obstacle"]))
        paths: dict[str, str] = {}
        for rank, (lost_there, _, _) in enumerate(reports):
            for path in lost_there:
                paths.setdefault(path, f"{path} on rank {rank}" if rank > 0 else path)
        seconds = max(seconds for _, seconds, _ in reports)
        self._began_at = time.monotonic() - seconds
        self._earlier_obstacle = max(obstacle for _, _, obstacle in reports)
        self.journal.record_restore(self._header.step, seconds, list(paths.values()), self._earlier_obstacle)

    def _resume(self) -> None:
        self.journal.step = self._header.step
        self.journal.paused = False
        scores.load_state_dict(self.saved.get("scores", {}))
        writers.load_state_dict(self.saved.get("shared_tags", {}))
        self.saved = {}
        self.revision = None
        self.phase = self._training_phase()
        self._interval.restart(self.journal.step, time.monotonic())
        agent.accept_notice(self.phase is Phase.SAVING)
        if self._ranks.rank == 0:
            print(f"weir: resumed after step {self.journal.step}", flush=True)

    def end_iteration(self, loop: Loop, *, has_trained: bool) -> None:
        """Save a checkpoint if the ranks agree that one is due."""
        if self.phase is Phase.RETURNING and loop.leads_to_checkpoint:
            raise RuntimeError("checkpoint: the script did not enter the loop in which it was saved; run the same loops at every start")
        if not has_trained:  # Some ranks may not run this loop at all.
            self._check_for_optimizer(loop)
            return
        self.journal.end_step()
        step = self.journal.step
        if self.phase is Phase.STOPPING:
            self._exit()
        if self.phase is not Phase.SAVING:
            return
        is_scheduled = step >= self._votes.next_step or self._interval.is_due_everywhere(step)
        if obstacle := self._obstacle_to_votes(loop):
            self._stop_saving(obstacle)
        elif is_scheduled and step > self._interval.saved_step:
            self._vote(step)

    def save_at_end(self) -> None:
        """Save at the last boundary of an outermost loop, so that a failure of the code after it costs no training."""
        if self.phase is not Phase.SAVING or self._header.format == 1:
            return
        step = self.journal.step
        if self._rendezvous and not self._rendezvous.attempt_once(f"end-{step}"):  # The loops of the ranks may differ in length.
            return
        is_due = self._interval.is_due_at_end(time.monotonic(), _STATE_PER_WEIGHT * self.journal.weight_bytes)
        is_due, is_accumulating = self._ranks.any(is_due, hooks.is_accumulating())
        if not is_due:
            return
        self._await_upload(through_failures=False)
        if step > self._interval.saved_step and not is_accumulating:
            self._save()
            self._await_upload(through_failures=False)  # A failure in a gang would discard it.
        self._interval.ended_at = time.monotonic()

    def _check_for_optimizer(self, loop: Loop) -> None:
        """Warn early if a loop computes gradients, but seems to update its weights by hand."""
        if self.journal.step > 0 or self.phase is not Phase.SAVING or not hooks.is_accumulating():
            return
        lacks_optimizer = loop.position.index == 1 and isinstance(self.contents, AuditedContents) and not self.contents.has_optimizer()
        has_run_epochs = loop.position.index == 2 and loop.inner_loops > 0
        if lacks_optimizer or has_run_epochs or loop.position.index > _MAX_ACCUMULATED_BATCHES:
            agent.warn("the loop has not stepped an optimizer, so nothing is saved; update the weights with torch.optim")

    def _vote(self, step: int) -> None:
        if self._rendezvous and not self._rendezvous.attempt():
            return
        self._check_upload()
        if self.phase is not Phase.SAVING:
            return
        now = time.monotonic()
        is_due = self._interval.is_due(step, now, _STATE_PER_WEIGHT * self.journal.weight_bytes)
        flags = self._ranks.any(is_due, agent.has_notice(), hooks.is_accumulating(), self._votes.is_late(now))
        is_due, has_notice, is_accumulating, was_late = flags
        if is_accumulating:  # The step is not complete.
            return
        grace = self._votes.grace(now)
        self._votes.advance(step, now, was_late=was_late)
        if has_notice:
            self._save_before_stopping()
        elif is_due:
            if self._interval.is_due_everywhere(step):  # The user has chosen this step.
                self._await_upload(through_failures=False)
            self._save()
        agent.request_grace(grace)

    def _save_before_stopping(self) -> None:
        state_bytes = _STATE_PER_WEIGHT * self.journal.weight_bytes * self._ranks.size  # as if no tensor were replicated
        agent.request_grace(self._interval.grace(state_bytes), is_saving=True)
        self._await_upload(through_failures=True)
        self._save()
        self._await_upload(through_failures=True)
        if self.phase is Phase.SAVING:
            self.phase = Phase.STOPPING

    def _await_upload(self, *, through_failures: bool) -> None:
        if self._upload:
            self._upload.wait(through_failures=through_failures)
            self._check_upload()

    def _check_upload(self) -> None:
        if not (upload := self._upload):
            return
        upload.poll()
        if upload.has_ended:
            self._upload = None
            self._interval.cost += upload.request.seconds()
        if upload.refusal:
            self._stop_saving(upload.refusal)

    def _obstacle_to_votes(self, loop: Loop) -> str:
        """Return why the ranks cannot even vote on a checkpoint, or ""."""
        if peers.has_uneven_inputs:
            return "with join, the ranks run different numbers of steps; give all ranks the same number of batches"
        if not loop.is_innermost():
            return "two resumable loops overlap; iterate over each with a for statement, and pass zip(a, b) to one call of batches"
        return ""

    def _stop_saving(self, reason: str) -> None:
        self.phase = Phase.NOT_SAVING
        agent.accept_notice(False)
        agent.warn(f"no checkpoints are saved from step {self.journal.step} on, so a restart repeats those steps: {reason}")

    def _save(self) -> None:
        """Begin a checkpoint, unless the last one is still being stored."""
        if self._upload or self.phase is not Phase.SAVING:
            return
        start, step = time.monotonic(), self.journal.step
        unfinished = self._writes.settle()
        OpenFiles([str(agent.directory())]).flush()
        self._ranks.barrier()  # Another rank may store the files of this one.
        header = Header(self._header.format, step, self._ranks.size, self._finished_loops)
        try:
            self._upload = self._storage.save(header, functools.partial(self._capture, unfinished))
        except UnsavableState as error:  # The script is healthy, and can finish without checkpoints.
            self._stop_saving(str(error))
        self._interval.cost = time.monotonic() - start
        if self._upload and not self._upload.request.in_background:
            self._await_upload(through_failures=True)
        self._interval.restart(step, time.monotonic())

    def _capture(self, unfinished: list[str]) -> dict[str, Any]:
        saved = {
            "loops": [SavedLoop(number=loop.number, position=loop.position.state_dict(), driver=loop.describe()) for loop in self.loops],
            "seconds": time.monotonic() - self._began_at,
            "obstacle": self._earlier_obstacle or hooks.nondeterminism() or self._writes.obstacle(),
            "unfinished": unfinished,
        }
        if agent.plan().get("scores"):
            saved["scores"], saved["shared_tags"] = scores.state_dict(), writers.state_dict()
        self.contents.capture(saved, self.journal.optimizers)
        if isinstance(self._storage, PackedStorage) and isinstance(self.contents, AuditedContents):
            self._storage.add_catalog(self.contents.catalog(saved))
        return saved

    def _exit(self) -> None:
        """End the process as SIGTERM would have, without running the code that follows the loop."""
        self.journal.flush()
        self._ranks.barrier()
        agent.await_notice()  # The exit of a rank that was not asked to stop would count as a failure.
        task.mark_interrupted()
        sys.stdout.flush()
        os._exit(0)


@functools.cache
def _recovery() -> Recovery | None:
    record = journal.current()
    return Recovery(record) if record else None


def enter() -> Loop | None:
    """Begin a resumable loop, or return None, with a warning, if the script cannot have one."""
    if obstacle := _obstacle():
        decline(obstacle)
        return None
    recovery = _recovery()
    return recovery.enter() if recovery else None


def is_in_loop() -> bool:
    """Report whether a resumable loop is running."""
    recovery = _recovery() if _recovery.cache_info().currsize else None
    return bool(recovery and recovery.loops)


def _obstacle() -> str:
    if hooks.uses_deepspeed:
        return "it uses DeepSpeed; resume with the engine's save_checkpoint and load_checkpoint"
    if commits.rank_and_size()[1] == 1:
        return ""
    if not dist.is_initialized():
        return "its ranks have no process group; call torch.distributed.init_process_group before the loop"
    return libraries.obstacle("PyTorch", torch.__version__, libraries.TORCH_DISTRIBUTED)


def decline(reason: str) -> None:
    """Warn that a training loop is only verified."""
    agent.warn(f"Weir verifies the script, but saves no checkpoints for it, because {reason}")


def is_stored(directory: str | os.PathLike[str] | None) -> bool:
    """Report whether a framework saves into the step's checkpoint directory, from which the script then resumes by itself."""
    return directory is not None and Path(directory).resolve().is_relative_to(Path(os.environ["WEIR_CHECKPOINTS"]).resolve())
