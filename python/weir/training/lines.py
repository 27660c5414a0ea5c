"""Serve a worker's requests. PyTorch is imported on the first request, so that its absence can be reported."""

from __future__ import annotations

import faulthandler
import json
import math
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

from weir.training import faults

if TYPE_CHECKING:
    from weir.training.module import Trainee
    from weir.training.step import Step

# The inherited file descriptors. The protocol avoids standard output, because the model may print to it.
REQUESTS, ANSWERS, MEMORY = 3, 4, 5

# The space for stack dumps at the end of the shared memory.
STACK_BYTES = 1 << 16

# The prefix of a gradient request, and its last two fields.
_GRADIENT, _STEP, _SEED = b'{"verb":"gradient",', b',"step":', b',"seed":'
_MOST_STEPS = 256

Request = dict[str, Any]


class Program:
    """The request handlers of the training protocol."""

    def __init__(self) -> None:
        self.trainee: Trainee | None = None
        self.steps: dict[bytes, Step] = {}  # cached by the request's text without the step and seed

    def describe(self, request: Request) -> Request:
        from weir.training import module

        self.trainee = module.Trainee(request, MEMORY)
        return self.trainee.describe()

    def network(self, _request: Request) -> Request:
        return self._described().network()

    def share(self, request: Request) -> Request:
        self.steps.clear()
        self._described().share(request["path"])
        return {}

    def gradient(self, line: bytes) -> Request:
        """Handle a gradient request. The line ends with the seed, preceded from edition 3 on by the step."""
        text, _, seed = line.rpartition(_SEED)
        text, _, number = text.partition(_STEP)
        trainee = self._described()
        step = self.steps.get(text)
        if step is None:
            if len(self.steps) == _MOST_STEPS:
                self.steps.clear()
            step = self.steps[text] = trainee.step(json.loads(text + b"}"))
        draws = int(seed.rstrip(b"}\n"))
        loss = trainee.gradient(step, draws, int(number) if number else None)
        absent = trainee.values.absent()
        if math.isfinite(loss):
            return {"loss": loss, "absent": absent}
        # JSON cannot represent NaN or infinity.
        return {"loss": str(loss), "absent": absent, "reason": trainee.blame(step, draws)}

    def outputs(self, request: Request) -> Request:
        self._described().answer(request)
        return {}

    def _described(self) -> Trainee:
        if self.trainee is None:
            raise faults.Fault("protocol error: 'describe' must be the first request")
        return self.trainee


def main() -> None:
    """Serve requests until the input is closed."""
    for file in REQUESTS, ANSWERS, MEMORY:
        os.set_inheritable(file, False)
    _tell_stacks()
    if "" in sys.path:
        sys.path[sys.path.index("")] = str(Path.cwd())  # Imports must keep working if the model changes directory.
    with os.fdopen(REQUESTS, "rb") as requests, os.fdopen(ANSWERS, "wb", 0) as answers:
        serve(requests, answers)


def _tell_stacks() -> None:
    """Dump the stack to the end of the shared memory on a crash, or when a waiting worker sends SIGUSR1."""
    stack = os.open(f"/proc/self/fd/{MEMORY}", os.O_WRONLY | os.O_CLOEXEC)
    os.lseek(stack, os.fstat(MEMORY).st_size - STACK_BYTES, os.SEEK_SET)
    faulthandler.enable(stack, all_threads=False)
    faulthandler.register(signal.SIGUSR1, stack, all_threads=False)


def serve(requests: IO[bytes], answers: IO[bytes]) -> None:
    program = Program()
    verbs: dict[str, Callable[[Request], Request]] = {
        "outputs": program.outputs, "describe": program.describe, "network": program.network, "share": program.share,
    }  # fmt: skip
    for line in requests:
        try:
            if line.startswith(_GRADIENT):
                answer = program.gradient(line)
            else:
                request = json.loads(line)
                if request["verb"] not in verbs:
                    raise faults.Fault(f"protocol error: unknown verb {request['verb']}")
                answer = verbs[request["verb"]](request)
        except BaseException as error:  # Includes SystemExit, so that the worker can report the reason.
            answer = faults.tell(error)
        answers.write(json.dumps(answer).encode() + b"\n")
