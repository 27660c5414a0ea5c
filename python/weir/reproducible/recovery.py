"""Save checkpoints between the iterations of a script's loops, and return a restarted script to the last one.

A restarted script runs from its first line. Each loop on the way to the checkpoint jumps to its saved iteration, and the
innermost one then restores all state in place. Plain loops, Trainer and Lightning all drive a `Loop`.
"""

from __future__ import annotations

import atexit
import functools
import os
import socket
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch.distributed as dist

from weir import commits, task
from weir.replica.files import OpenFiles
from weir.reproducible import agent, hooks, interval, journal, peers, storage
from weir.reproducible.outputs import Outputs
from weir.reproducible.position import Position
from weir.reproducible.ranks import Ranks
from weir.reproducible.state import State

_STATE_PER_WEIGHT = 3  # the size of a checkpoint relative to the weights, as with Adam


class Loop:
    """A running loop. Its driver fills `state`, calls `begin_pass` and `before_fetch`, and finally `close`.

    Attributes:
        saved: What the checkpoint has for this loop, until the loop has returned to that position.
        describe: Returns the data that the driver needs for that return, and finds in `saved["driver"]`.
    """

    position: Position

    def __init__(self, recovery: Recovery, outer: Loop | None, number: int, saved: dict[str, Any] | None) -> None:
        self.state: State = State(outer.state if outer else None)
        self.saved = saved
        self.describe: Callable[[], object] = lambda: None
        self.number = number  # counts the earlier loops in the same iteration of the outer loop
        self.inner_loops = 0
        self._recovery = recovery
        self._step = recovery.journal.step  # the last step before the current iteration
        self._has_fetched = False

    def is_innermost(self) -> bool:
        return self._recovery.loops[-1] is self

    def begin_pass(self, *sources: object) -> None:
        """Begin a pass over some loaders, just before their iterators are created."""
        self.position = Position(list(sources), self.state.generators, self.saved["position"] if self.saved else None)
        self._has_fetched = False

    def before_fetch(self, discard_item: Callable[[], object] | None) -> None:
        """Mark the boundary between two iterations, where checkpoints are saved and restored.

        Args:
            discard_item: Fetches the data of one iteration. It is None if the source has restored its own position.
        """
        recovery = self._recovery
        self.inner_loops = 0
        if self.saved:
            self.saved = None
            if discard_item:
                self.position.replay(discard_item)
            recovery.arrive(self)
            self.position.return_to_mark()
        else:
            if self._has_fetched:
                self.position.index += 1
            self.position.mark()
            recovery.end_iteration(self, has_trained=recovery.journal.step > self._step)
        self._has_fetched = True
        self._step = recovery.journal.step

    def close(self) -> None:
        self._recovery.leave(self)


class Recovery:
    """The checkpoints of one rank."""

    def __init__(self, record: journal.Journal) -> None:
        self.journal = record
        self.loops: list[Loop] = []  # from the outermost to the innermost
        self._interval = interval.Interval(os.environ.get(interval.VARIABLE, ""), time.monotonic())
        self._votes = interval.VoteSchedule(time.monotonic())
        self._saves = not self._interval.never and not agent.plan().get("local")
        self._folder = Path(os.environ["WEIR_CHECKPOINTS"])
        self._ranks, self._world = Ranks(), dist.group.WORLD
        places = self._ranks.gather((socket.gethostname(), str(agent.directory())))
        self._owns_directory = places.index(places[self._ranks.rank]) == self._ranks.rank  # The ranks of one torchrun share it.
        self._storage = storage.Storage(self._folder, self._ranks.rank, [directory for _, directory in places])
        self._header = self._storage.header()  # until the checkpoint is restored
        self._saved: dict[str, Any] | None = None  # while the loops are on their way to the checkpoint
        self._arrived: list[Loop] = []
        self._outputs: Outputs | None = None
        self._finished_loops = 0
        self._stop_after: int | None = None  # the last step before the process exits, after a notice
        if self._header and self._header.ranks != self._ranks.size:
            raise RuntimeError(
                f"checkpoint: it has {self._header.ranks} ranks, and the script now has {self._ranks.size}; use a fixed number"
            )
        record.is_located = True
        commits.enable()

    def enter(self) -> Loop:
        """Begin a loop."""
        outer = self.loops[-1] if self.loops else None
        if outer:
            number = outer.inner_loops
            outer.inner_loops += 1
        else:
            number = self._finished_loops
            self._enter_outermost()
        saved = None
        if self._saved and self._arrived == self.loops and self._saved["loops"][len(self.loops)]["number"] == number:
            saved = self._saved["loops"][len(self.loops)]
        self.loops.append(Loop(self, outer, number, saved))
        return self.loops[-1]

    def _enter_outermost(self) -> None:
        if dist.group.WORLD is not self._world and dist.is_initialized():  # The script has created its process group again.
            self._ranks, self._world = Ranks(), dist.group.WORLD
        self.journal.end_step()
        self.journal.optimizers.clear()
        self._outputs = Outputs(agent.directory(), self._storage) if self._owns_directory else None
        if self._header is None:
            agent.accept_notice(self._saves)
        elif self._header.loop == self._finished_loops:
            self._saved = self._storage.read(self._header)
            self.journal.paused = True
        else:
            agent.warn("a restart repeats the loops that had finished before its checkpoint; if they are epochs, use checkpoint.epochs")

    def leave(self, loop: Loop) -> None:
        """End a loop."""
        self.loops.remove(loop)
        if not self.loops:
            self._finished_loops += 1
            agent.accept_notice(False)
        exception = sys.exc_info()[0]
        if (loop in self._arrived or loop.saved) and exception in (None, GeneratorExit):
            # An exception would be ignored in a generator that a break closes, and the script would publish untrained weights.
            agent.warn("the script left its loop before it had reached its checkpoint; run the same loops at every start")
            atexit.register(os._exit, 1)

    def arrive(self, loop: Loop) -> None:
        """Note that a loop is at its saved iteration, and restore the checkpoint if that loop is the innermost."""
        assert self._saved and self._header
        self._arrived.append(loop)
        if len(self._arrived) < len(self._saved["loops"]):
            return
        for each, saved in zip(self._arrived, self._saved["loops"], strict=True):
            each.state.restore(saved["state"])
        with OpenFiles([str(agent.directory())]).restoring() as (_, busy):
            self._ranks.barrier()
            if self._outputs:
                self._outputs.restore(self._saved["files"], busy)
            self._ranks.barrier()
        self.journal.step, self.journal.paused = self._header.step, False
        self._header, self._saved, self._arrived = None, None, []
        self._interval.restart(self.journal.step, time.monotonic())
        agent.accept_notice(self._saves)
        if self._ranks.rank == 0:
            print(f"weir: resumed after step {self.journal.step}", flush=True)

    def end_iteration(self, loop: Loop, *, has_trained: bool) -> None:
        """Save a checkpoint if the ranks agree that one is due."""
        if loop in self._arrived:
            raise RuntimeError("checkpoint: the script did not enter the loop in which it was saved; run the same loops at every start")
        if not has_trained:  # Some ranks may not run this loop at all.
            return
        self.journal.end_step()
        if self._saves and (obstacle := self._obstacle(loop)):
            self._stop_saving(obstacle)
        if not self._saves or self._header:
            return
        step = self.journal.step
        if self._stop_after is not None:
            if step >= self._stop_after:
                self._exit()
            return
        is_scheduled = step >= self._votes.next_step or self._interval.is_due_everywhere(step)
        if is_scheduled and step > self._interval.saved_step:
            self._vote(step)

    def _vote(self, step: int) -> None:
        now = time.monotonic()
        is_due = self._interval.is_due(step, now, _STATE_PER_WEIGHT * self.journal.weight_bytes)
        flags = self._ranks.any(is_due, agent.has_notice(), hooks.is_accumulating(), self._votes.is_late(now))
        is_due, has_notice, is_accumulating, was_late = flags
        if is_accumulating:  # A checkpoint has no gradients.
            return
        self._votes.advance(step, now, was_late=was_late)
        if is_due or has_notice:
            self._save()
        if has_notice:
            self._stop_after = step + 1  # One more step gives the restart something to verify.

    def _obstacle(self, loop: Loop) -> str:
        """Return why the ranks cannot even vote on a checkpoint, or ""."""
        if peers.has_uneven_inputs:
            return "with join, the ranks run different numbers of steps; give all ranks the same number of batches"
        if not loop.is_innermost():
            return "two resumable loops overlap; iterate over each with a for statement, and pass zip(a, b) to one call of batches"
        return ""

    def _stop_saving(self, reason: str) -> None:
        self._saves = False
        agent.accept_notice(False)
        agent.warn(f"no checkpoints are saved from step {self.journal.step} on, so a restart repeats those steps: {reason}")

    def _save(self) -> None:
        start, step = time.monotonic(), self.journal.step
        OpenFiles([str(agent.directory())]).flush()
        self._ranks.barrier()  # Another rank may store the files of this one.
        encoded, problem = storage.Encoded(b"", {}), ""
        try:
            encoded = self._storage.encode(self._capture())
        except Exception as error:  # The script is healthy, and can finish without checkpoints.
            problem = str(error) or type(error).__name__
        digests = encoded.tensors.keys() | (self._outputs.digests() if self._outputs else set())
        reports = self._ranks.gather((problem, digests))
        if problem := max(problem for problem, _ in reports):
            self._stop_saving(problem)
            return
        header = storage.Header(storage.FORMAT, step, self._ranks.size, self._finished_loops)
        self._storage.write(header, encoded, [digests for _, digests in reports])
        agent.inject_fault("saving", step)
        self._ranks.barrier()  # The agent may not know how many ranks write to its directory.
        commits.commit(self._folder, step)
        self._interval.restart(step, time.monotonic(), time.monotonic() - start)

    def _capture(self) -> dict[str, Any]:
        if not all(map(self.loops[0].state.covers, self.journal.optimizers)):
            raise ValueError("an optimizer is unknown; create it before the outermost loop, and pass it to checkpoint.keep")
        sources = {id(component) for loop in self.loops for component in loop.position.components.values()}
        files = self._outputs.capture() if self._outputs else {}
        directories = {str(agent.directory() / parent) for name in files for parent in Path(name).parents[:-1]}
        loops = [
            {
                "number": loop.number,
                "position": loop.position.state_dict(),
                "driver": loop.describe(),
                "state": loop.state.capture(sources, directories),
            }
            for loop in self.loops
        ]
        return {"loops": loops, "files": files}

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
    if commits.rank_and_size()[1] > 1 and not dist.is_initialized():
        decline("its ranks have no process group; call torch.distributed.init_process_group before the loop")
        return None
    recovery = _recovery()
    return recovery.enter() if recovery else None


def decline(reason: str) -> None:
    """Warn that a training loop is only verified."""
    agent.warn(f"Weir verifies the script, but saves no checkpoints for it, because {reason}")


def is_stored(directory: str | os.PathLike[str] | None) -> bool:
    """Report whether a framework saves into the step's checkpoint directory, from which the script then resumes by itself."""
    return directory is not None and Path(directory).resolve().is_relative_to(Path(os.environ["WEIR_CHECKPOINTS"]).resolve())
