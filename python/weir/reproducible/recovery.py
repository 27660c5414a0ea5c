"""Save checkpoints between the iterations of a script's loops, and return a restarted script to the last one.

A restarted script runs from its first line. Each loop on the way to the checkpoint jumps to its saved iteration, and the
innermost one then restores all state in place.
"""

from __future__ import annotations

import atexit
import contextlib
import enum
import functools
import os
import socket
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import torch
import torch.distributed as dist

from weir import task
from weir._task import commits
from weir.replica.files import OpenFiles
from weir.reproducible import (
    agent,
    devices,
    failures,
    guard,
    hooks,
    interval,
    journal,
    libraries,
    peers,
    scores,
    sigterm,
    watchdog,
    writers,
)
from weir.reproducible.audit.record import Findings
from weir.reproducible.contents import Contents
from weir.reproducible.failures import RestoreError, UnsavableState
from weir.reproducible.format1.contents import UpgradingContents
from weir.reproducible.format1.storage import UpgradingStorage
from weir.reproducible.loop import Loop
from weir.reproducible.outputs import Outputs
from weir.reproducible.ranks import Ranks, Rendezvous
from weir.reproducible.records import Checkpoint, SavedLoop
from weir.reproducible.revision import Revision, refuse
from weir.reproducible.storage.common import FORMAT, Header
from weir.reproducible.storage.packed import PackedStorage
from weir.reproducible.storage.upload import Upload
from weir.reproducible.writes import Writes

_MAX_LOGGED = 200
_MAX_POSTPONED_STEPS = 16  # for gradients that no update has applied


class Phase(enum.Enum):
    """What a rank does with its checkpoint. It passes through the phases in this order, and may skip any."""

    REPEATING = enum.auto()  # The checkpoint belongs to a later outermost loop. Steps are verified, and nothing is saved.
    RETURNING = enum.auto()  # The loops are jumping to their saved iterations. The journal is paused.
    SAVING = enum.auto()  # The ranks vote on checkpoints. Only in this phase does a notice replace SIGTERM.
    STOPPING = enum.auto()  # A notice has caused a save. One more step gives the restart something to verify.
    NOT_SAVING = enum.auto()  # Checkpoints are turned off, or impossible.


class Recovery:
    """The checkpoints of one rank.

    Attributes:
        loops: The running loops, from the outermost to the innermost.
        contents: The state of those loops. It exists while one runs.
        saved: The checkpoint, in the phase RETURNING.
    """

    contents: Contents

    def __init__(self, record: journal.Journal, ranks: Ranks, restored: Header | None) -> None:
        self.journal = record
        self.loops: list[Loop] = []
        self.saved = Checkpoint()
        self._began_at = time.monotonic()  # when training would have begun without restarts
        self._interval = interval.Interval(os.environ.get(interval.VARIABLE, ""), self._began_at)
        self._votes = interval.VoteSchedule(self._began_at)
        self._ranks = ranks
        self._note_process_group()
        places = self._ranks.gather((socket.gethostname(), str(agent.directory())))
        self._owns_directory = places.index(places[self._ranks.rank]) == self._ranks.rank  # The ranks of one torchrun share it.
        self._directories = [directory for _, directory in places]
        self._outputs: Outputs | None = None
        self._writes = Writes()
        self._earlier_obstacle = ""  # to starting over, as the restored checkpoint has recorded it
        self._finished_loops = 0
        self.revision: Revision | None = None  # It exists on the way to a checkpoint that other code has saved.
        self._clean_step = 0  # the last one whose iteration ended without gradients that no update has applied
        self._postponement = ""  # why the last vote has saved nothing
        self._failure: Exception | None = None  # of Weir's code on the way to the checkpoint
        self._header = restored or Header(FORMAT, 0, self._ranks.size, 0)
        self._is_format1 = self._header.format == 1  # Such a checkpoint has no audit, so the agent learns nothing of its restore.
        self._storage = (UpgradingStorage if self._is_format1 else PackedStorage)(_folder(), self._ranks, self._directories)
        self._upload: Upload | None = None  # At most one is in progress.
        self.phase = Phase.REPEATING if restored else self._training_phase()
        if self._header.ranks != self._ranks.size:
            raise RestoreError(f"it has {self._header.ranks} ranks, and the script now has {self._ranks.size}; use a fixed number")
        if self._ranks.size > 1 and agent.plan().get("strict"):
            record.note_peers(self._ranks.gather)
        record.count_from_start()
        commits.enable()
        if self.phase is not Phase.SAVING:
            watchdog.stop()
        if agent.plan().get("unrestorable"):
            watchdog.warn_of_no_checkpoint("the script could not continue from its last one; see the verdict that made it start over")

    def _note_process_group(self) -> None:
        self._world = dist.group.WORLD
        self._rendezvous = Rendezvous(self._ranks) if self._ranks.size > 1 else None

    def _training_phase(self) -> Phase:
        is_off = self._interval.never or agent.plan().get("local") or agent.plan().get("unrestorable")
        return Phase.NOT_SAVING if is_off else Phase.SAVING

    def may_save(self) -> bool:
        return self.phase is not Phase.NOT_SAVING

    @contextlib.contextmanager
    def guarded(self) -> Iterator[None]:
        """Implement `Loop.guarded`."""
        if self.phase in (Phase.REPEATING, Phase.RETURNING):
            try:
                yield
            except Exception as error:
                self._failure = error
                raise
            return
        with self._ranks.contained(guard.CHECKPOINTS):
            yield
        if self.may_save() and (self._ranks.has_withdrawn or guard.CHECKPOINTS in guard.paid):  # A warning exists.
            self.phase = Phase.NOT_SAVING
            self._ranks.withdraw()
            watchdog.stop()
            agent.accept_notice(False)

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
        is_new_world = dist.group.WORLD is not self._world and dist.is_initialized()  # The script has created its group again.
        if is_new_world and not self._ranks.has_withdrawn:
            self._ranks.connect()
            self._note_process_group()
        self.journal.end_step()
        self.journal.optimizers.clear()
        sigterm.shield_script()
        self._outputs = Outputs(agent.directory(), self._storage) if self._owns_directory else None
        self.contents = Contents(self._ranks, self._directories, self._outputs)
        watchdog.watch_loop(self._explain_missing_checkpoint)
        if self.phase is not Phase.REPEATING:
            agent.accept_notice(self.phase is Phase.SAVING)
        elif self._header.loop == self._finished_loops:
            self.saved = self._read()
            if self._is_format1:
                self.contents = UpgradingContents(self._ranks, self._directories, self._outputs, self.saved)
            self.phase = Phase.RETURNING
            self.journal.paused = True
        else:
            agent.warn("a restart repeats the loops that had finished before its checkpoint; if they are epochs, use checkpoint.epochs")

    def _read(self) -> Checkpoint:
        try:
            saved: Checkpoint = self._storage.read(self._header)
        except Exception as error:
            if self._is_unusable(error) and not isinstance(error, RestoreError):  # After damage, an older checkpoint may work.
                self.journal.record_restore(journal.Restore(self._header.step, 0, "", [_describe_failure(error)], unusable=True))
            raise
        return saved

    def leave(self, loop: Loop, error: BaseException | None) -> None:
        """End a loop. `error` is the exception that ends it, if that is known."""
        self.loops.remove(loop)
        if self.phase is Phase.RETURNING and loop.leads_to_checkpoint:
            self._abandon_return(error)
        self.contents.leave(loop.roots)
        if not self.loops:
            del self.contents  # It keeps the script's objects alive.
            self._finished_loops += 1
            watchdog.watch_loop(None)
            agent.accept_notice(False)

    def _abandon_return(self, error: BaseException | None) -> None:
        """Fail a start that has left its loop on the way to the checkpoint, and let the script start over."""
        self.phase = Phase.NOT_SAVING
        # An exception would be ignored in a generator that a break closes, and the script would publish untrained weights.
        atexit.register(os._exit, 1)
        is_cautious = agent.plan().get("cautious", False)  # No further start would restore in another way.
        if isinstance(error, Exception):
            lost = _describe_failure(error)
            is_unusable = self._is_unusable(error) and (error is self._failure or is_cautious)
            is_own_failure = is_unusable or isinstance(error, RestoreError) or not isinstance(error, RuntimeError)  # and not a collective's
        else:
            agent.warn("the script failed or left its loop before it had reached its checkpoint; run the same loops at every start")
            lost, is_unusable, is_own_failure = "the position of its loop", is_cautious and self._is_unusable(None), False
        may_be_transient = not isinstance(error, Exception) or failures.is_transient(error)
        if agent.plan().get("strict") and may_be_transient and not is_unusable:
            return  # Nothing was trained, and a report would stop a script that another restart may restore.
        if not self._is_format1 and (is_own_failure or self._ranks.size == 1 or is_cautious):
            seconds, obstacle = self.saved["seconds"], self.saved["obstacle"]
            self.journal.record_restore(journal.Restore(self._header.step, seconds, obstacle, [lost], unusable=is_unusable))

    def _is_unusable(self, error: Exception | None) -> bool:
        """Report whether a failed restore calls for starting over at any cost. A fork's new code can be corrected instead."""
        is_transient = error is not None and failures.is_transient(error)
        return not self._is_format1 and self._header.step != agent.plan().get("revised_after") and not is_transient

    def begin_revision(self) -> None:
        """Check the setup against the checkpoint, if other code has saved that."""
        if self._header.step != agent.plan().get("revised_after"):
            return
        if self._is_format1:
            refuse("a checkpoint of release 1.1.0 needs the same code and arguments; fork without changing them", self._ranks, self.journal)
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
        if loop.position.index > 0:
            self.contents.note_jump()
        if not is_innermost:
            return
        if self._is_format1:
            self._earlier_obstacle = "the duration of its steps under release 1.1.0 is unknown"
        else:
            findings = self.contents.audit(self.saved)
            if self.revision:
                self.revision.apply()
            self._report_audit(findings)
        self._resume()

    def _report_audit(self, findings: Findings) -> None:
        """Record what any rank lacks, or may lack."""
        lost = findings.lost + [f"the file {name}, which was being written" for name in self.saved["unfinished"]]
        all_lost, seconds, obstacles = zip(*self._ranks.gather((lost, self.saved["seconds"], self.saved["obstacle"])), strict=True)
        unknown = _merge(self._ranks.gather(findings.unknown))
        for path in lost[:_MAX_LOGGED]:  # The verdict can list only a few.
            agent.log(f"the restore lacks {path}")
        self._began_at = time.monotonic() - max(seconds)
        self._earlier_obstacle = max(obstacles)
        self.journal.record_restore(journal.Restore(self._header.step, max(seconds), self._earlier_obstacle, _merge(all_lost), unknown))

    def _resume(self) -> None:
        self.journal.step = self._header.step
        self.journal.paused = False
        scores.load_state_dict(self.saved.get("scores", {}))
        scores.saves.update(self.saved.get("model_saves", {}))
        writers.load_state_dict(self.saved.get("shared_tags", {}))
        if "pending_loss" in self.saved:
            hooks.continue_accumulating(self.saved["pending_loss"])
        else:
            self._clean_step = self.journal.step
        self.saved = Checkpoint()
        self.revision = None
        self.phase = self._training_phase()
        self._interval.restart(self.journal.step, time.monotonic())
        agent.accept_notice(self.phase is Phase.SAVING)
        if self._ranks.rank == 0:
            print(f"weir: resumed after step {self.journal.step}", flush=True)

    def end_iteration(self, loop: Loop, *, has_trained: bool) -> None:
        """Save a checkpoint if the ranks agree that one is due."""
        if self.phase is Phase.RETURNING and loop.leads_to_checkpoint:
            raise RestoreError("the script did not enter the loop in which it was saved; run the same loops at every start")
        if not has_trained:  # Some ranks may not run this loop at all.
            self._check_for_optimizer(loop)
            return
        step = self.journal.step
        if not hooks.is_accumulating():
            self._clean_step = step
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
        if self.phase is not Phase.SAVING:
            return
        step = self.journal.step
        if self._rendezvous and not self._rendezvous.attempt_once(f"end-{step}"):  # The loops of the ranks may differ in length.
            return
        is_due = self._interval.is_due_at_end(time.monotonic(), self.journal.state_bytes())
        is_due, is_accumulating = self._ranks.any(is_due, self._awaits_update())
        if not is_due:
            return
        self._await_upload(through_failures=False)
        if step > self._interval.saved_step and not is_accumulating:
            self._save()
            self._await_upload(through_failures=False)  # A failure in a gang would discard it.
        self._interval.ended_at = time.monotonic()

    def _awaits_update(self) -> bool:
        """Report whether a save should wait for an update to apply the gradients.

        A wrapper such as FSDP hides some gradients from a save. But a script may end every iteration with a backward pass.
        """
        has_clean_steps = self._clean_step > 0 and self.journal.step - self._clean_step <= _MAX_POSTPONED_STEPS
        return hooks.is_accumulating() and has_clean_steps

    def _check_for_optimizer(self, loop: Loop) -> None:
        """Warn early if a loop computes gradients, but seems to update its weights by hand."""
        if self.journal.step > 0 or self.phase is not Phase.SAVING or not hooks.is_accumulating():
            return
        lacks_optimizer = loop.position.index == 1 and not self.contents.has_optimizer()
        has_run_epochs = loop.position.index == 2 and loop.inner_loops > 0
        if lacks_optimizer or has_run_epochs:
            watchdog.warn_of_no_checkpoint(watchdog.NO_OPTIMIZER)

    def _explain_missing_checkpoint(self) -> str:
        return (
            self._postponement or "Weir saves between iterations, and none has ended; also iterate over the batches with checkpoint.batches"
        )

    def _vote(self, step: int) -> None:
        if self._rendezvous and not self._rendezvous.attempt():
            self._postponement = "the ranks do not end their iterations together; give all of them the same loops and batches"
            return
        self._check_upload()
        if self.phase is not Phase.SAVING:
            return
        now = time.monotonic()
        is_due = self._interval.is_due(step, now, self.journal.state_bytes())
        flags = self._ranks.any(is_due, agent.has_notice(), self._awaits_update(), self._votes.is_late(now))
        is_due, has_notice, is_accumulating, was_late = flags
        if is_accumulating:  # The step is not complete.
            self._postponement = "each iteration ends with gradients that no update has applied; step the optimizer last"
            return
        self._postponement = ""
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
        state_bytes = self.journal.state_bytes() * self._ranks.size  # as if no tensor were replicated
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
        if self._interval.saved_step == 0:
            watchdog.warn_of_no_checkpoint(reason)
        else:
            watchdog.warn(f"no checkpoints are saved from step {self.journal.step} on, so a restart repeats those steps: {reason}")

    def _save(self) -> None:
        """Begin a checkpoint, unless the last one is still being stored."""
        if self._upload or self.phase is not Phase.SAVING:
            return
        start, step = time.monotonic(), self.journal.step
        watchdog.stop()  # From here on, each problem has its own warning.
        devices.synchronize()
        unfinished = self._writes.settle()
        OpenFiles([str(agent.directory())]).flush()
        self._ranks.barrier()  # Another rank may store the files of this one.
        header = Header(FORMAT, step, self._ranks.size, self._finished_loops)
        try:
            self._upload = self._storage.save(header, functools.partial(self._capture, unfinished))
        except UnsavableState as error:  # The script is healthy, and can finish without checkpoints.
            self._stop_saving(str(error))
        self._interval.cost = time.monotonic() - start
        if self._upload and not self._upload.request.in_background:
            self._await_upload(through_failures=True)
        self._interval.restart(step, time.monotonic())

    def _obstacle_to_starting_over(self) -> str:
        """Return why starting over is unsafe or useless, or "". Other bits are no reason if the alternative is to stop."""
        nondeterminism = "" if agent.plan().get("strict") else journal.nondeterminism()
        return self._earlier_obstacle or nondeterminism or self._writes.obstacle()

    def _capture(self, unfinished: list[str]) -> Checkpoint:
        saved = Checkpoint(
            loops=[SavedLoop(number=loop.number, position=loop.position.state_dict(), driver=loop.describe()) for loop in self.loops],
            seconds=time.monotonic() - self._began_at,
            obstacle=self._obstacle_to_starting_over(),
            unfinished=unfinished,
            scores=scores.state_dict(),
            shared_tags=writers.state_dict(),
            model_saves=dict(scores.saves),
        )
        if hooks.is_accumulating():
            saved["pending_loss"] = hooks.pending_loss()
        self.contents.capture(saved, self.journal.optimizers)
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


def _describe_failure(error: Exception) -> str:
    return f"its state, after {type(error).__name__}: {error}"


def _merge(paths_of_ranks: Iterable[list[str]]) -> list[str]:
    """Return each path once, with the first rank that has it."""
    merged: dict[str, str] = {}
    for rank, paths in enumerate(paths_of_ranks):
        for path in paths:
            merged.setdefault(path, f"{path} on rank {rank}" if rank > 0 else path)
    return list(merged.values())


def _folder() -> Path:
    return Path(os.environ["WEIR_CHECKPOINTS"])


def _guarded_without_checkpoint(context: contextlib.AbstractContextManager[None]) -> contextlib.AbstractContextManager[None]:
    """Return a guard, unless the script has a checkpoint, to which the other ranks may be returning."""
    return contextlib.nullcontext() if Header.exists(_folder()) else context


@functools.cache
def _recovery() -> Recovery | None:
    record = journal.current()
    if record is None:
        return None
    ranks = Ranks()
    with _guarded_without_checkpoint(ranks.contained(guard.CHECKPOINTS)):
        return Recovery(record, ranks, Header.read(_folder()))
    return None


def enter(find_obstacle: Callable[[], str] = str) -> Loop | None:
    """Begin a resumable loop, or return None, with a warning, if the script cannot have one.

    Args:
        find_obstacle: Returns why the driver cannot resume this loop, or "".
    """
    recovery = None
    with _guarded_without_checkpoint(guard.Contained(guard.CHECKPOINTS)):
        if obstacle := find_obstacle() or _obstacle():
            decline(obstacle)
        else:
            recovery = _recovery()
    if recovery:
        with recovery.guarded():
            return recovery.enter()
    return None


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
    watchdog.warn(f"Weir verifies the script, but saves no checkpoints for it, because {reason}")


def is_stored(directory: str | os.PathLike[str] | None) -> bool:
    """Report whether a framework saves into the step's checkpoint directory, from which the script then resumes by itself."""
    return directory is not None and Path(directory).resolve().is_relative_to(_folder().resolve())
