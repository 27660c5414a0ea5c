"""Synchronize the replicas of a custom training loop, or run the same updates locally.

docs/reference/plugins.md describes the protocol and the shared memory.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import math
import mmap
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TextIO

import numpy as np

from weir._task import debugging, lost, messages
from weir._task.optimizers import Optimizer, Values
from weir.replica.files import OpenFiles
from weir.replica.window import Window

# File descriptors in a replicate step: responses from the worker, requests to it, and the shared memory.
RESPONSES, REQUESTS, MEMORY = 3, 4, 5
AVERAGE_RATE = 0.1  # The servers move a running average by this fraction of the mean distance that the replicas send.
# These two editions changed the layout of the parameter vector, which a job needs to resume from its checkpoint.
CONTROL_EDITION = 3
SUMS_EDITION = 6
LOST_STATE_EDITION = 9
ONE_OPTIMIZER = (
    "use one optimizer with several parameter groups, or run the script with DistributedDataParallel as a gang "
    "(a command step with 'processes'; see docs/guides/distributed-scripts.md)"
)


def has_edition(edition: int) -> bool:
    """Report whether the run of a replicate step has at least an edition."""
    return int(os.environ.get("WEIR_EDITION", "0")) >= edition


@dataclass(frozen=True)
class Tensor:
    """A named parameter tensor."""

    name: str
    shape: tuple[int, ...]

    @property
    def size(self) -> int:
        return int(np.prod(self.shape, dtype=np.int64))


class Gang:
    """The replicas of a training job. They share the parameters, and each contributes a gradient to every step."""

    rank: int
    size: int
    version: int  # the parameter version, which is the number of completed steps
    values: Values  # all tensors of the current version, concatenated
    gradient: Values
    writes: Values  # the buffer for the values that a step's control overwrites; may be the same memory as values
    scratch: Values | None = None  # a copy-on-write view of values, whose changes the next version discards
    # Writes the gradient of the pending step again. If it is set before join, values and gradient may be the worker's own buffers.
    rewrite: Callable[[], None] | None = None
    stop: float = math.inf  # the step at which successive halving pauses the job, ending the loop early
    numerics = ""  # the numerics class of the GPU that computes the gradients, on which all replicas must agree
    probe: Mapping[str, str | int] | None = None  # the measured numerics class; see weir._task.probe
    loading = 0.0  # seconds that the current step has waited for its batch
    indices: Sequence[int] = ()  # the indices of the current step's records in their dataset, if Weir inspects that step
    controls = True  # whether step accepts a control message; false in editions 1 and 2
    sums = True  # whether a step's control may have the field summed; false before edition 6
    tracks_loss = False  # whether the stored state records what a restart would lose; false before edition 9
    refuses_loss = False  # whether the loop must stop after a restore that has lost state
    nondeterministic = False  # whether the script has used an operation without a deterministic algorithm
    chooses_gpu = False  # whether the script trains on another GPU than its default one
    gpu_usage: Callable[[], float] | None = None  # `weir.gpu.usage`, if the script trains on its own GPU and no other
    notes: Sequence[str] = ()  # the warnings that the next step sends

    def allocate(self, size: int) -> Values:
        """Create the vectors, and return the zeros that the caller replaces with the initial values before `join`."""
        raise NotImplementedError

    def join(self, tensors: Sequence[Tensor], optimizer: Mapping[str, Any], steps: int, averages: int = 0) -> None:
        """Join the job at its current step and adopt its parameters. Replica 0 supplies the initial values.

        The last `averages` values of the tensors are running averages. The rest of the vector is reserved for the loop's
        state.
        """
        raise NotImplementedError

    def extend(self, steps: int) -> None:
        """Announce a further loop, after which the job has `steps` steps."""

    def begin_step(self) -> None:
        """Note that the loop is about to run the iteration that reads the current version."""

    def restore_files(self) -> None:
        """Return the step's output files to their state at the current version."""

    def may_have_written(self) -> bool:
        """Report whether `scratch` may differ from `values`."""
        return True

    def appended_files(self) -> list[str]:
        """Return the output files to which the script has appended text since `restore_files`."""
        return []

    def step(self, records: float, loss: float, control: messages.Control | None = None) -> None:
        """Send the gradient, summed over `records` records, and receive the updated parameters."""
        raise NotImplementedError


class LocalGang(Gang):
    """A single replica that applies the updates locally."""

    def __init__(self) -> None:
        self.rank, self.size, self.version = 0, 1, 0

    def allocate(self, size: int) -> Values:
        self.values = self.writes = np.zeros(size, np.float32)
        self.gradient = np.zeros(size, np.float32)
        return self.writes

    def join(self, tensors: Sequence[Tensor], optimizer: Mapping[str, Any], steps: int, averages: int = 0) -> None:
        self.version = 0
        ends = [0, *itertools.accumulate(tensor.size for tensor in tensors)]
        self._trained = ends[-1] - averages
        self._tensors = [
            (slice(first, end), Optimizer(optimizer, steps)) for first, end in itertools.pairwise(ends) if end <= self._trained
        ]

    def step(self, records: float, loss: float, control: messages.Control | None = None) -> None:
        if not np.isfinite(self.gradient).all():
            raise FloatingPointError(f"step {self.version + 1}: the gradient is not finite; the learning rate may be too high")
        self.version += 1
        if records == 0:
            return
        mean = self.gradient / np.float32(records)
        absent = set(control["absent"] if control else ())  # The control's writes are already in self.values.
        for i, (span, optimizer) in enumerate(self._tensors):
            if i not in absent:
                optimizer.update(
                    self.version, self.values[span], mean[span], control["groups"][control["group_of"][i]] if control else None
                )
        self.values[self._trained :] -= np.float32(AVERAGE_RATE) * mean[self._trained :]


class ClusterGang(Gang):
    """A replica whose parameters are on parameter servers. Its parent worker process communicates with them."""

    def __init__(self) -> None:
        self.rank, self.size, self.version = int(os.environ["WEIR_RANK"]), int(os.environ["WEIR_WORLD_SIZE"]), 0
        self.controls = has_edition(CONTROL_EDITION)
        self.sums = has_edition(SUMS_EDITION)
        self.tracks_loss = has_edition(LOST_STATE_EDITION)
        self.refuses_loss = lost.is_refused() and "WEIR_DEBUGGER" not in os.environ
        self._files = OpenFiles(json.loads(os.environ["WEIR_FILES"])) if "WEIR_FILES" in os.environ else None
        self._memory = self._connect()
        self._descriptor, self._offset = self._memory, 0  # the location of the current version
        self._location: messages.LentBuffers | None = {}  # the latest argument of _select
        self._steps = 0  # the number of gradients that this process has sent

    def _connect(self) -> int:
        """Open the pipes to the worker, and return the file descriptor of the shared memory."""
        self._responses: TextIO = os.fdopen(RESPONSES, encoding="utf-8")
        self._requests: TextIO = os.fdopen(REQUESTS, "w", encoding="utf-8", buffering=1)
        os.set_inheritable(REQUESTS, False)  # The worker detects the script's exit by EOF on this pipe.
        return MEMORY

    def allocate(self, size: int) -> Values:
        if hasattr(self, "values"):
            raise RuntimeError(f"a second optimizer began a training loop; {ONE_OPTIMIZER}")
        self._values, self._gradient, self._scratch = Window(size), Window(size), Window(size)
        self.values, self.gradient, self.scratch = self._values.values, self._gradient.values, self._scratch.values
        self.writes = np.frombuffer(mmap.mmap(self._memory, 4 * size), np.float32)
        self._gradient_offset = -(-4 * size // mmap.PAGESIZE) * mmap.PAGESIZE
        self._select(None)
        return self.writes

    def join(self, tensors: Sequence[Tensor], optimizer: Mapping[str, Any], steps: int, averages: int = 0) -> None:
        request = messages.JoinRequest(
            verb="join",
            tensors=[{"name": tensor.name, "shape": tensor.shape} for tensor in tensors],
            optimizer=optimizer,
            steps=steps,
            averages=averages,
            numerics=self.numerics,
            probe=self.probe,
            reserved=self.values.size - sum(tensor.size for tensor in tensors),
            values={"offset": 0, "bytes": self.values.nbytes},
            gradient={"offset": self._gradient_offset, "bytes": self.values.nbytes},
            shares=self.rewrite is not None and _can_open_worker(),
            restores=True,
            chooses_gpu=self.chooses_gpu,
        )
        response = self._request(request)
        self.version, self.stop = response["version"], response.get("stop", math.inf)
        self.restore_files()
        if self.rewrite:
            os.register_at_fork(before=self._scratch.detach)  # A child keeps the parameters that it was forked with.

    def extend(self, steps: int) -> None:
        self._requests.write(json.dumps(messages.ExtendRequest(verb="extend", steps=steps)) + "\n")

    def restore_files(self) -> None:
        if self._files:
            with self._files.restoring() as (opened, busy):
                self._call(messages.RestoreRequest(verb="restore", open=opened, busy=busy))
            if self.version > 0:
                self._files.mark()

    def appended_files(self) -> list[str]:
        return self._files.appended() if self._files else []

    def step(self, records: float, loss: float, control: messages.Control | None = None) -> None:
        loading, self.loading = self.loading, 0.0
        request: messages.StepRequest = {
            "verb": "step",
            "records": records,
            "loss": loss if math.isfinite(loss) else None,
            "control": control,
            "loading": loading,
        }
        if self.indices:
            request["indices"], self.indices = self.indices, ()
        if self.notes:
            request["notes"], self.notes = self.notes, ()
        if self.nondeterministic:
            request["nondeterministic"] = True
        self._steps += 1
        if self.gpu_usage and self._steps.bit_count() == 1:  # Peak memory grows in the first steps, and reading it is costly.
            request["gpu_usage"] = self.gpu_usage()
        if self._files:
            self._files.flush()
        while (response := self._request(request)).get("again") and self.rewrite:
            self.rewrite()
        self.version = response["version"]

    def _request(self, request: messages.JoinRequest | messages.StepRequest) -> messages.LoopResponse:
        """Send a request whose response brings a version of the parameters."""
        response = self._call(request)
        self._select(response.get("shared"))
        if self.may_have_written():  # Otherwise the window shows the new version already, and mapping it again costs page faults.
            self._scratch.show(self._descriptor, self._offset, private=True)
        return response

    def may_have_written(self) -> bool:
        return self._scratch.may_be_written()

    def _call(self, request: messages.JoinRequest | messages.StepRequest | messages.RestoreRequest) -> messages.LoopResponse:
        self._requests.write(json.dumps(request) + "\n")
        line = self._responses.readline()
        if not line:  # The worker closed the pipe, because this replica was reassigned.
            raise SystemExit(0)
        response: messages.LoopResponse = json.loads(line)
        if "error" in response:
            raise RuntimeError(response["error"])
        return response

    def _select(self, shared: messages.LentBuffers | None) -> None:
        """Use the worker's buffers for the values and the gradient, or this script's own if `shared` is None."""
        if shared == self._location:
            return
        if self._descriptor != self._memory:
            os.close(self._descriptor)
        self._location = shared
        if shared is None:
            self._descriptor, self._offset, gradient_offset = self._memory, 0, self._gradient_offset
        else:
            self._descriptor, self._offset, gradient_offset = os.open(shared["path"], os.O_RDWR), shared["values"], shared["gradient"]
        self._values.show(self._descriptor, self._offset)
        self._scratch.show(self._descriptor, self._offset, private=True)
        self._gradient.show(self._descriptor, gradient_offset)


class DebuggedGang(ClusterGang):
    """A replica that joins a snapshot instead of a worker, and so resumes as it would after a failure."""

    def _connect(self) -> int:
        debugging.debug_exceptions()
        return os.open(debugging.path("memory"), os.O_RDWR | os.O_CREAT, 0o600)

    def allocate(self, size: int) -> Values:
        os.ftruncate(self._memory, 2 * (4 * size + mmap.PAGESIZE))  # The values and the gradient each start a page.
        return super().allocate(size)

    def extend(self, steps: int) -> None:
        """Do nothing, because no worker counts the steps."""

    def begin_step(self) -> None:
        debugging.stop_in_loop()

    def step(self, records: float, loss: float, control: messages.Control | None = None) -> None:
        print(f"weir: replica {self.rank} has computed step {self.version + 1}; the update needs the parameter servers, so the script ends")
        debugging.leave(0)

    def _call(self, request: messages.JoinRequest | messages.StepRequest | messages.RestoreRequest) -> messages.LoopResponse:
        """Respond to the request to join, which is the only one."""
        stored = np.memmap(debugging.path("snapshot/parameters"), np.float32, "r")
        if stored.size != self.writes.size:
            raise SystemExit(
                f"the script has {self.writes.size} values of parameters and state here, but had {stored.size} on the cluster; "
                "use the same packages and inputs"
            )
        self.writes[:] = stored
        return {"version": debugging.requested().step - 1}


def _can_open_worker() -> bool:
    """Report whether this process can open the worker's files. It cannot if it runs as another user."""
    with contextlib.suppress(KeyError, OSError):
        return os.path.samestat(Path(os.environ["WEIR_MEMORY"]).stat(), os.fstat(MEMORY))
    return False


_gang: Gang | None = None


def gang() -> Gang:
    """Return the gang of this program."""
    global _gang
    if _gang is None and "WEIR_RANK" in os.environ and "WEIR_DEBUGGER" in os.environ:
        _gang = DebuggedGang()
    if _gang is None:
        _gang = ClusterGang() if "WEIR_RANK" in os.environ else LocalGang()
    return _gang
