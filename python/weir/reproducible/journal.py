"""Count the training steps of this rank, and record their fingerprints for the agent.

An *update* is a call of an optimizer's `step`, or of a GradScaler's, which may skip the optimizer. A *step* is a series of
updates by different optimizers. It ends when one of them updates again, at the end of an iteration of a resumable loop, at
a commit, and at exit. job/journal describes the fields of an entry.
"""

from __future__ import annotations

import atexit
import contextlib
import functools
import json
import math
import multiprocessing.util
import os
import time
import zlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, TextIO

import torch

from weir import gpu, task
from weir._task import commits, randomness
from weir.reproducible import agent, fingerprint, guard, nccl, peers

LOSS = "step_loss"

_FETCH_SECONDS = 1.0  # Reading a fingerprint waits for the GPU, so entries are collected for this long.
_MAX_OBSTACLE_LENGTH = 200
_STATE_PER_WEIGHT = 3  # the size of a checkpoint relative to the weights, as with Adam
_DENSE_LOSS_STEPS = 10_000  # After this many steps, the loss is reported at growing intervals.

step_observers: list[Callable[[], None]] = []
"""They are called between steps, before any checkpoint."""


class Restore(NamedTuple):
    """The outcome of a restore. weirv1.RestoreAudit describes the fields."""

    step: int
    seconds: float
    obstacle: str
    lost: Sequence[str]
    unknown: Sequence[str] = ()
    unusable: bool = False


@dataclass
class _Step:
    number: int
    fingerprints: dict[str, list[torch.Tensor | int]] = field(default_factory=dict)
    optimizers: set[int] = field(default_factory=set)  # by id
    losses: list[torch.Tensor] = field(default_factory=list)
    commit: int | None = None

    def add(self, name: str, *values: torch.Tensor | int) -> None:
        self.fingerprints.setdefault(name, []).extend(values)

    def entry(self) -> dict[str, object]:
        digests = {name: _combine(values) for name, values in self.fingerprints.items()}
        return {"step": self.number, "commit": self.commit, **digests}


class Journal:
    """The journal of one rank.

    Attributes:
        step: The number of the current step, or of the last one. Steps count from 1.
        paused: Whether updates are ignored, because the script is on its way to the position of its checkpoint.
        is_updating: Whether an update has begun, and not yet ended.
        is_located: Whether `step` is known. A script that resumes by its own code is located at its first update.
        is_loss_finite: Whether the last loss that rank 0 has written was finite.
        optimizers: The ids of the optimizers that have updated since the set was last cleared.
    """

    def __init__(self, rank: int, file: TextIO) -> None:
        self.step = 0
        self.paused = False
        self.is_updating = False
        self.is_located = not agent.plan().get("locate")
        self.optimizers: set[int] = set()
        self._weight_bytes = 0  # of the largest optimizer
        self._num_primings = 0
        self._is_joining = False
        self.is_loss_finite = True
        self._rank = rank
        self._file = file
        self._process = os.getpid()
        self._current: _Step | None = None
        self._unwritten: list[_Step] = []
        self._previous_optimizers: set[int] = set()
        self._written_at = time.monotonic()
        self._conditions = {"platform": _platform(), "nccl": nccl.describe()}

    def state_bytes(self) -> int:
        """Estimate the size of this rank's checkpoint."""
        return _STATE_PER_WEIGHT * self._weight_bytes

    def note_peers(self, gather: Callable[[str], Sequence[str]]) -> None:
        """Record the platforms of all ranks, because each of them affects the weights of this one."""
        platforms = gather(self._conditions["platform"])
        self._conditions["peers"] = f"{zlib.crc32(json.dumps(platforms).encode()):x}"

    def count_from_start(self) -> None:
        """Note that the script does not resume by its own code, so that every update so far was a step."""
        if not self.is_located:
            self.step += self._num_primings
        self.is_located = True

    def begin_update(self, optimizer: torch.optim.Optimizer) -> bool:
        """Record what an update starts from, and report whether it belongs to a step.

        Before a script loads its own checkpoint, it may create the optimizer's state by an update with gradients of zero.
        """
        if not self.is_located and _has_zero_gradients(optimizer):
            self._num_primings = 1
            return False
        if self._current and id(optimizer) in self._current.optimizers and not self._is_joining:
            self.end_step()
        is_first = self._current is None
        step = self._current = self._current or _Step(self.step + 1)
        step.optimizers.add(id(optimizer))
        is_new = id(optimizer) not in self.optimizers
        self.optimizers.add(id(optimizer))
        with guard.Contained(guard.VERDICT):
            if is_new:
                sizes = (part.nbytes for p in _trained(optimizer) for part in fingerprint.dense_parts(p))
                self._weight_bytes = max(self._weight_bytes, sum(sizes))
            self._record_inputs(step, optimizer, is_first=is_first)
        if not self.is_located:
            step.number = agent.locate(self._file, self._rank, step.entry())
            self.is_located = True
        self.step = step.number
        self.is_updating = True
        return True

    def _record_inputs(self, step: _Step, optimizer: torch.optim.Optimizer, *, is_first: bool) -> None:
        parameters = _trained(optimizer)
        states = [value for p in fingerprint.sample(parameters) for value in _state_tensors(optimizer, p)]
        step.add("optimizer", fingerprint.of_sample(states))
        step.add("rates", *(_rate_fingerprint(group.get("lr")) for group in optimizer.param_groups))
        if is_first:
            step.add("before", fingerprint.of_sample(parameters))
            step.add("random", randomness.checksum())

    def end_update(self, optimizer: torch.optim.Optimizer, batch: torch.Tensor | None, loss: torch.Tensor | None) -> None:
        """Record the result of an update, with the fingerprint of its input and its loss if they are known."""
        self.is_updating = False
        if self._current is None:  # The optimizer's closure has committed a checkpoint.
            return
        self._current.add("weights", *peers.fingerprints(optimizer, _trained(optimizer), self.step))
        if batch is not None:
            self._current.add("batch", batch)
        if loss is not None:
            self._current.losses.append(loss)

    @contextlib.contextmanager
    def one_step(self) -> Iterator[None]:
        """Count all updates within this context as one step."""
        self.end_step()
        self._is_joining = True
        try:
            yield
        finally:
            self._is_joining = False

    def record_restore(self, restore: Restore) -> None:
        """Pass the audit of a restore to the agent."""
        self._write()
        lost = agent.abridged(restore.lost)
        bounded = restore._replace(lost=lost, unknown=agent.abridged(restore.unknown), obstacle=restore.obstacle[:_MAX_OBSTACLE_LENGTH])
        self._file.write(json.dumps({"restore": bounded._asdict()}) + "\n")
        self._file.flush()
        if lost and agent.plan().get("local"):
            agent.warn(f"the restore lacks {', '.join(lost)}")

    def record_refusal(self, reason: str) -> None:
        """Pass the agent the reason why the step must fail without a restart."""
        self._file.write(json.dumps({"refusal": reason}, ensure_ascii=False) + "\n")
        self._file.flush()

    def completed_steps(self) -> int:
        """Return the number of complete steps, assuming that the current step has the optimizers of the previous one."""
        is_incomplete = self._current is not None and self._current.optimizers < self._previous_optimizers
        return self.step - 1 if is_incomplete else self.step

    def end_step(self) -> None:
        """End the current step, if there is one."""
        for observe in step_observers:
            with guard.Contained(guard.METRICS):
                observe()
        if self._current is None:
            return
        self._previous_optimizers = self._current.optimizers
        self._unwritten.append(self._current)
        self._current = None
        is_due = not torch.cuda.is_initialized() or time.monotonic() - self._written_at >= _FETCH_SECONDS
        if is_due or agent.plan().get("kills"):  # The agent learns from the journal whether a fault has fired.
            with guard.Contained(guard.VERDICT):
                self._write()
        agent.inject_fault("running", self.step)

    def flush(self, commit: int | None = None) -> None:
        """End the current step, and pass all entries to the agent. `commit` is the number that the script commits."""
        if os.getpid() != self._process:  # A forked child is exiting.
            return
        if self._current:
            self._current.commit = commit
        with guard.Contained(guard.VERDICT):
            self.end_step()
            self._write()

    def _write(self) -> None:
        steps, self._unwritten = self._unwritten, []
        if reason := nondeterminism():
            self._conditions["nondeterminism"] = reason
        for step in steps:
            if "weights" not in step.fingerprints:  # Its update has raised an exception.
                continue
            self._file.write(json.dumps(step.entry() | self._conditions) + "\n")
            with guard.Contained(guard.METRICS):
                self._report_loss(step)
        self._file.flush()
        self._written_at = time.monotonic()
        peers.report_differences()
        if gpu.nondeterministic:
            agent.warn("the script uses an operation without a deterministic algorithm, so a restart can change the result; see the log")

    def _report_loss(self, step: _Step) -> None:
        if self._rank != 0 or not step.losses or not os.environ.get("WEIR_METRICS"):
            return
        loss = sum(map(float, step.losses))
        is_finite = math.isfinite(loss)
        is_due = step.number % (step.number // _DENSE_LOSS_STEPS + 1) == 0
        is_due |= is_finite != self.is_loss_finite  # The last value must show whether training has diverged.
        self.is_loss_finite = is_finite
        if is_due:
            task.reported_names.add(LOSS)
            task.write_point(step.number, {LOSS: loss})


@functools.cache
def current() -> Journal | None:
    """Return the journal of this process, or None if another process of the command has trained as the same rank."""
    rank, _ = commits.rank_and_size()
    file = agent.open_journal(rank)
    if file is None:
        # Weir sets the count of restarts too, but only torchrun sets their limit.
        if all(os.environ.get(name, "0") != "0" for name in ("TORCHELASTIC_MAX_RESTARTS", "TORCHELASTIC_RESTART_COUNT")):
            agent.warn("torchrun has restarted the script, which is neither resumed nor verified; remove --max-restarts, so that Weir does")
        else:
            agent.warn("several programs of the command train, and only the first is verified and resumed; give each its own step")
        return None
    journal = Journal(rank, file)
    atexit.register(journal.flush)
    multiprocessing.util.Finalize(None, journal.flush, exitpriority=0)  # A child of multiprocessing may skip atexit.
    commits.observers.append(journal.flush)
    return journal


def existing() -> Journal | None:
    """Return the journal if this process has begun to train. Unlike `current`, it never claims the rank's journal."""
    return current() if current.cache_info().currsize else None


def nondeterminism() -> str:
    """Return why the script is known not to repeat its steps, or ""."""
    if gpu.nondeterministic:
        return "it uses an operation without a deterministic algorithm"
    return min(agent.nondeterminism, default="")


def _trained(optimizer: torch.optim.Optimizer) -> list[torch.Tensor]:
    return [p for group in optimizer.param_groups for p in group["params"] if p.requires_grad or p.grad is not None]


def _has_zero_gradients(optimizer: torch.optim.Optimizer) -> bool:
    parts = [part for p in _trained(optimizer) if p.grad is not None for part in fingerprint.dense_parts(p.grad)]
    return bool(parts) and not any(part.any() for part in parts)


def _state_tensors(optimizer: torch.optim.Optimizer, parameter: torch.Tensor) -> list[torch.Tensor]:
    state = getattr(optimizer, "state", {}).get(parameter)
    if not isinstance(state, dict):
        return []
    return [state[name] for name in sorted(state, key=str) if isinstance(state[name], torch.Tensor)]


def _rate_fingerprint(rate: object) -> torch.Tensor | int:
    if isinstance(rate, torch.Tensor):
        return fingerprint.of([rate])
    return hash(rate) if isinstance(rate, float) else 0


def _combine(values: Sequence[torch.Tensor | int]) -> str:
    total = 0
    for value in values:
        total = (total * 1_000_003 + int(value)) % (1 << 64)
    return f"{total:x}"


def _platform() -> str:
    """Describe the conditions under which equal computations give equal bits."""
    version = torch.__version__.partition("+")[0]
    capability = torch.backends.cpu.get_cpu_capability().lower()
    device = gpu.numerics(torch.device("cuda", torch.cuda.current_device())) if torch.cuda.is_initialized() else ""
    return f"ranks {commits.rank_and_size()[1]} torch {version} cpu {capability} threads {torch.get_num_threads()} {device}".strip()
