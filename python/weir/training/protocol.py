"""Serve a worker's requests. PyTorch is imported on the first request, so that its absence can be reported."""

from __future__ import annotations

import faulthandler
import json
import math
import os
import signal
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, cast

from weir._task import messages
from weir.startup import weir_editable
from weir.training import copying, errors

if TYPE_CHECKING:
    import torch

    from weir.training.module import TrainedModule
    from weir.training.pipeline import PipelineModule
    from weir.training.towers import TowerModule
    from weir.training.unsaved import Search

# The inherited file descriptors. The protocol avoids standard output, because the model may print to it.
REQUESTS, RESPONSES, MEMORY = 3, 4, 5

# The space for stack dumps at the end of the shared memory.
STACK_BYTES = 1 << 16

# The prefix of a gradient request, and its last two fields.
_GRADIENT, _STEP, _SEED = b'{"verb":"gradient",', b',"step":', b',"seed":'
_MAX_CACHED_STEPS = 256

Response = Mapping[str, object]  # Each handler declares its own request and response.


class Handlers:
    """The request handlers of the training protocol."""

    def __init__(self, respond: Callable[[Response], None]) -> None:
        self.respond = respond
        self.memory = MEMORY  # the file descriptor of the memory to which requests refer
        self.module: TrainedModule | TowerModule | None = None
        self.pipeline: PipelineModule | None = None  # in place of the module, with its own handlers
        self.probe: Mapping[str, str | int] | None = None  # see _measure
        self.search: Search | None = None  # see unsaved
        self.pieces: Iterator[torch.Tensor] | None = None  # see frozen
        self.steps: dict[bytes, Any] = {}  # cached by the request's text without the step and seed
        self.verbs: dict[str, Callable[[Any], Response]] = {
            "outputs": self.outputs, "describe": self.describe, "network": self.network, "share": self.share,
            "tower": self.tower, "build": self.build, "release": self.release, "probe": lambda _: messages.ProbeResponse(probe=self.probe),
            "unsaved": self.unsaved, "resets": self.resets, "frozen": self.frozen,
        }  # fmt: skip

    def build(self, request: messages.DescribeRequest) -> messages.BuildResponse:
        """Build the module ahead of `describe`, and return its size."""
        from weir.training import load, sizing, stages

        try:
            size, too_large = self._open(request).size(), False
        except sizing.TooLargeError as error:
            size, too_large = error.size, True
        return {"size": size | {"has_stages": stages.are_named_by(load.load(request["class"]))}, "too_large": too_large}

    def _open(self, request: messages.DescribeRequest) -> TrainedModule | PipelineModule:
        """Configure this process, and build the module."""
        from weir.training import device, labels, load, module, numerics, pipeline, provenance, stages

        numerics.configure(request["threads"])
        labels.select(request)
        files = provenance.Provenance(Path.cwd())
        kind = load.load(request["class"])
        device.select(request.get("device", ""), keeps_tf32=request.get("keeps_tf32", False))
        if request.get("pipeline_shards") and stages.are_named_by(kind):
            self.pipeline = pipeline.PipelineModule(kind, files, request, self.memory, self.respond)
            self.verbs |= self.pipeline.verbs()
            return self.pipeline
        if request.get("pipeline_shards", 0) > 1:
            raise errors.UserError(
                f"model_parallel needs to know the module's stages; add a method {stages.METHOD}(self) that returns its submodules in "
                "the order in which they run (see docs/guides/pipelines.md), or shard it with FSDP in a distributed script"
            )
        self.module = module.TrainedModule(kind, files, request, self.memory, self.respond)
        return self.module

    def frozen(self, request: messages.FrozenRequest) -> messages.ByteCount:
        """Write the next piece of a new base to the shared memory. An empty piece ends the base."""
        from weir.training import base

        built = self.pipeline or self._require_module()
        if self.pieces is None and self.pipeline:
            self.pieces = self.pipeline.base_pieces(request["capacity"])
        if self.pieces is None:
            self.pieces = base.Frozen(built.module, subclasses=request["subclasses"]).pieces(request["capacity"])
        if (piece := next(self.pieces, None)) is None:
            return {"bytes": 0}
        built.regions.local.tensor({"offset": 0, "bytes": len(piece)}, piece.dtype).copy_(piece)
        return {"bytes": len(piece)}

    def describe(self, request: messages.DescribeRequest) -> messages.Description:
        from weir.training import module, towers

        if "towers" in request:
            self.module = towers.TowerModule(request, self.memory)
            self._measure(request)
            return self.module.describe()
        built = self.module if isinstance(self.module, module.TrainedModule) else self.pipeline
        built = built or self._open(request)
        self._measure(request)
        return built.describe(request)

    def _measure(self, request: messages.DescribeRequest) -> None:
        """Measure the numerics class of this process, if it trains.

        Call this before the module's check: only one process runs the check, and the check may change settings.
        """
        from weir._task import probe
        from weir.training import device

        device.record_numerics(keeps_tf32=request.get("keeps_tf32", False))
        if "sample" in request:
            self.probe = probe.measure(device.current)

    def unsaved(self, request: messages.UnsavedRequest) -> messages.UnsavedResponse:
        """Start or continue the search for unsaved state. While it continues, the worker requests outputs and compares them."""
        state = (self.pipeline or self._require_module()).unsaved
        search, self.search = self.search, None
        try:
            if search:
                search.send(request["differs"])
            elif state:
                next(search := state.search())
        except StopIteration as end:
            return {"names": end.value}
        self.search = search
        return {"continues": search is not None}

    def resets(self, request: messages.ResetsRequest) -> messages.UnsavedResponse:
        return {"names": self._require_module().resets(request)}

    def release(self, request: messages.ReleaseRequest) -> messages.Empty:
        from weir.training import sizing

        trained, region = self._require_module(), request["parameters"]
        sizing.release(trained.values, trained.regions.values(region) if region else None)
        return {}

    def tower(self, request: messages.TowerRequest) -> messages.Empty:
        """Select the tower to which the verbs network and outputs refer."""
        cast("TowerModule", self._require_module()).selected = request["name"]
        return {}

    def network(self, _request: messages.Empty) -> messages.ByteCount:
        return self._require_module().network()

    def share(self, request: messages.ShareRequest) -> messages.Empty:
        self.steps.clear()
        self._require_module().values.forget_views()
        self._require_module().regions.share(request)
        return {}

    def gradient(self, line: bytes) -> messages.GradientResponse:
        """Handle a gradient request. The line ends with the seed, preceded from edition 3 on by the step."""
        text, _, seed = line.rpartition(_SEED)
        text, _, number = text.partition(_STEP)
        trained = self._require_module()
        step: Any = self.steps.get(text)  # Its type matches that of the module.
        if step is None:
            if len(self.steps) == _MAX_CACHED_STEPS:
                self.steps.clear()
            step = self.steps[text] = trained.step(json.loads(text + b"}"))
        seed_value = int(seed.rstrip(b"}\n"))
        loss = trained.gradient(step, seed_value, int(number) if number else None)
        totals: messages.GradientResponse = getattr(trained, "totals", messages.GradientResponse())
        response: messages.GradientResponse = totals | {
            "loss": loss,
            "absent": trained.values.absent(),
            "copying": copying.stopwatch.take(),
        }
        if math.isfinite(loss):
            return response
        # JSON cannot represent NaN or infinity.
        return response | {"loss": str(loss), "reason": trained.explain_nonfinite(step, seed_value)}

    def outputs(self, request: messages.OutputsRequest) -> messages.Empty:
        self._require_module().write_outputs(request)
        return {}

    def _require_module(self) -> TrainedModule | TowerModule:
        if self.module is None:
            raise errors.UserError("protocol error: 'describe' must be the first request")
        return self.module


def main() -> None:
    """Serve requests until the input is closed."""
    for file in REQUESTS, RESPONSES, MEMORY:
        os.set_inheritable(file, False)
    _enable_stack_dumps()
    if "" in sys.path:
        sys.path[sys.path.index("")] = str(Path.cwd())  # Imports must keep working if the model changes directory.
    weir_editable.install(str(Path.cwd()))
    with os.fdopen(REQUESTS, "rb") as requests, os.fdopen(RESPONSES, "wb", 0) as responses:
        serve(requests, responses)


def _enable_stack_dumps() -> None:
    """Dump the stack to the end of the shared memory on a crash, or when a waiting worker sends SIGUSR1."""
    os.lseek(MEMORY, -STACK_BYTES, os.SEEK_END)  # Nothing else uses the file's position, in this process or the worker.
    faulthandler.enable(MEMORY, all_threads=False)
    faulthandler.register(signal.SIGUSR1, MEMORY, all_threads=False)


def serve(requests: IO[bytes], responses: IO[bytes]) -> None:
    def respond(response: Response) -> None:
        responses.write(json.dumps(response).encode() + b"\n")

    handlers = Handlers(respond)
    response: Response
    for line in requests:
        try:
            if handlers.module:
                handlers.module.regions.discard_writes()
            if line.startswith(_GRADIENT):
                response = handlers.gradient(line)
            else:
                request: messages.Request = json.loads(line)
                if request["verb"] not in handlers.verbs:
                    raise errors.UserError(f"protocol error: unknown verb {request['verb']}")
                response = handlers.verbs[request["verb"]](request)
        except BaseException as error:  # Includes SystemExit, so that the worker can report the reason.
            response = errors.to_response(error)
        respond(response)
