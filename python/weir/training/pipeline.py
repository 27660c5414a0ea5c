"""Train and run a module stage by stage, in processes that hold only some of its stages."""

from __future__ import annotations

import functools
import gc
import itertools
import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import torch

from weir import causal
from weir._task import messages
from weir.training import copying, device, isolation, labels, processing, sizing, stages, tokens
from weir.training.base import Frozen, StagedBase
from weir.training.boundary import Boundary, canonical
from weir.training.errors import UserError
from weir.training.forward import as_matrix, expand_logits, logits_of
from weir.training.module import UserModule
from weir.training.seeds import seed_all
from weir.training.snapshot import Snapshot
from weir.training.spill import Spill
from weir.training.stages import Stage
from weir.training.step import Step

_NO_GRADIENT = Boundary(None, [])
_RETURN_IT = "return it from stage to stage instead, also if it is an auxiliary loss (see docs/guides/pipelines.md)"

_Use = tuple[int, str]  # a stage and one of its tensors; a tied tensor has a gradient for each use


@dataclass
class _Segment:
    """The graph of one micro-batch in one stage."""

    inputs: Boundary | None  # None in the first stage
    outputs: Boundary  # In the last stage, its tensor is the loss, and its structure has the value and the terms of that loss.


@dataclass
class _Pass:
    """The gradient of a replica's step in consecutive stages."""

    stages: list[Stage]
    step: Step
    seed: int
    gradients: dict[_Use, torch.Tensor]  # the place of each gradient: in the result, or in the region of its loan
    sums: dict[_Use, torch.Tensor] = field(default_factory=dict)  # the gradients so far: on the device, or else in their places
    segments: dict[int, list[_Segment]] = field(default_factory=dict)  # for the micro-batches that await their backward pass
    seconds: dict[int, float] = field(default_factory=dict)
    loss: float = 0
    terms: int = 0
    spoiled_by: str = ""


class PipelineModule(UserModule):
    """A module that runs through its stages instead of its `forward`. The worker orders the passes and carries the boundaries."""

    def _build(self) -> torch.nn.Module:
        module, self.stages = stages.build(self.construct)
        if not self.request.get("shared_weights"):
            stages.refuse_ties(self.stages)
        self._base: StagedBase | None = None
        self._frozen: dict[str, torch.Tensor] = {}  # the tensors that the base has, and the flat vector lacks
        self.tensors = {name: tensor for stage in self.stages for name, tensor in stage.tensors.items()}
        self._passes: dict[int, _Pass] = {}
        self._spill, self._initial = Spill(), dict[str, torch.Tensor]()
        self._evaluated: list[Any] = []
        return module

    def size(self) -> messages.Size:
        """Return the bytes of the flat vector, of the base, of the tied tensors and of the largest stage."""
        frozen = Frozen(self.module, subclasses=False).tensors if self.request.get("shared_weights") else {}

        def trained_bytes(tensors: Mapping[str, torch.Tensor]) -> int:
            return sum(4 * tensor.numel() for name, tensor in tensors.items() if name not in frozen)

        def frozen_bytes(tensors: Mapping[str, torch.Tensor]) -> int:
            return sum(tensor.nbytes for name, tensor in tensors.items() if name in frozen)

        return {
            "trained": trained_bytes(self.tensors),
            "frozen": frozen_bytes(self.tensors),
            "borrowed": sum(trained_bytes(stage.borrowed) for stage in self.stages),
            "stage": max(trained_bytes(stage.used) + frozen_bytes(stage.used) for stage in self.stages),
        }

    def _compute_initial(self) -> None:
        """Run the constructor with values, unless that is done."""
        if self._initial:
            return
        self._initial = self._spill.build(self.construct)
        if missing := sorted(self.tensors.keys() - self._initial.keys()):
            raise UserError(f"{missing[0]} is tied or removed only if the parameters have values; tie it explicitly in the constructor")

    def base_pieces(self, capacity: int) -> Iterator[torch.Tensor]:
        """Yield a new base as `Frozen.pieces` does, with one tensor in memory at a time."""
        if self.request.get("shared_weights"):
            self._compute_initial()
            frozen = Frozen(self.module, subclasses=False)
            frozen.tensors = {name: self._initial[name] for name in frozen.tensors}
            yield from frozen.pieces(capacity, self._spill.evict)

    def _use_base(self, region: messages.BaseRegion) -> None:
        self._base = StagedBase(self.module, self.regions.local.descriptor, region)
        for stage in self.stages:
            stage.use_base(self._base)
        self._frozen = {name: self.tensors.pop(name) for name in self._base.stored}

    def _ties(self) -> list[_Use]:
        """Return the uses of tensors by stages that borrow them, in the order in which the worker numbers them."""
        return [(stage.index, name) for stage in self.stages for name in stage.borrowed]

    def describe(self, request: messages.DescribeRequest) -> messages.Description:
        """Describe the module. If the request asks for initial values, compute them for `write_initial`, and check the module."""
        if region := request.get("base"):
            self._use_base(region)
        trainable = {name: tensor for name, tensor in self.tensors.items() if tensor.requires_grad}
        self._prepare_loss(trainable)
        if request.get("start"):
            self._compute_initial()
            self._check_buffers()
            vars(self.module)["forward"] = self._forward_for_check
        if self.sample:  # The check holds the activations of all stages.
            self.sample.limit = request["sample"].get("micro_batch", self.sample.limit)
        self._check_isolation(request)
        findings, notes = self._check(request, trainable, self._backward_for_check)
        self._check_causal_stages()
        if findings.changes_module and self._initial:
            notes.append(
                "this training job may not be bit-for-bit reproducible: the first call of a stage changes an attribute, or draws "
                "random numbers in evaluation mode; create lasting state in the constructor"
            )
        findings.changes_module = False  # No other process has the values to repeat the check.
        description = self._description(findings, notes, self.tensors)
        description["stages"] = [len(stage.tensors) for stage in self.stages]
        if ties := self._ties():
            description["ties"] = [{"stage": stage, "tensor": list(self.tensors).index(name)} for stage, name in ties]
        if self._base:
            description["frozen_bytes"] = [sum(tensor.nbytes for tensor in stage.frozen.values()) for stage in self.stages]
        return description

    def _check_causal_stages(self) -> None:
        """Compare the stages of `weir.causal_lm_stages` with their model. Two records suffice to have padding."""
        first, sample = self.stages[0].module, self.sample
        if not self._initial or sample is None or not isinstance(first, causal.Embeddings):
            return

        def staged(*arguments: Any, **keywords: Any) -> Any:
            return functools.reduce(lambda value, stage: stage.call(value), self.stages[1:], first(*arguments, **keywords))

        self.module.eval()
        batch = self._prepared(sample.inputs(self.embeddings, len(sample.target))[0][:2])
        with stages.bound_on_demand(self.stages, self._initially), torch.no_grad():
            processing.forward(functools.partial(first.compare, staged), batch)

    def _check_buffers(self) -> None:
        """Reject buffers that would have other values in a worker than in the whole module."""
        for name, buffer in self.module.named_buffers():
            initial = self._initial[name]
            if name not in self.tensors and name not in self._frozen and not processing.is_equal(initial, buffer.cpu()):
                raise UserError(f"the buffer {name} is random or depends on a parameter, so it must be stored; remove persistent=False")
            if name in self.tensors and not initial.is_floating_point() and not torch.equal(initial.float().to(initial.dtype), initial):
                raise UserError(f"the buffer {name} has integers that float32 cannot store; register it with persistent=False")

    def _check_isolation(self, request: messages.DescribeRequest) -> None:
        """Reject a stage that reads what another has stored, unless they always run in turn on the same records."""
        is_sharded, sample = request["pipeline_shards"] > 1, self.sample
        if not self._initial or sample is None or not (is_sharded or labels.unlabeled):
            return
        records, size = len(sample.target), min(sample.limit, 2)
        features = sample.inputs(self.embeddings, records)[0]
        batches = [torch.arange(size), torch.arange(records - size, records)]

        def run(stage: Stage, inputs: Boundary | None, batch: int) -> Boundary:
            rows = batches[batch]
            groups = torch.zeros_like(rows) if request.get("groups") else None
            seed_all(batch * len(self.stages) + stage.index)
            with self._initially(stage):
                outputs = self._forward(stage, inputs or features[rows], [sample.target[rows], None, groups]).outputs.detached()
                # In the last stage, the structure also holds the loss. It is omitted because structures are compared
                # exactly. A tensor may be a view of a parameter.
                structure = None if stage is self.stages[-1] else outputs.structure
                return Boundary(structure, [canonical(tensor) for tensor in outputs.tensors])

        self.module.train()
        problem = isolation.find_reader(self.stages, run, Snapshot(self.module, (self.tensors | self._frozen).values()))
        if problem and is_sharded:
            raise UserError(f"{problem}, but each shard may run in another process; {_RETURN_IT}")
        if problem and request.get("new_job"):
            raise UserError(f"{problem}, so validation and evaluation, which run one stage on many records, would be wrong; {_RETURN_IT}")

    def write_initial(self, request: messages.InitialRequest) -> messages.Empty:
        """Write the initial values of a stage."""
        stage = self.stages[request.get("stage", 0)]
        for name, place in zip(stage.tensors, stage.split(self.regions.values(request["result"])), strict=True):
            place.copy_(self._initial[name])
            self._spill.evict(self._initial[name])
        return {}

    def release(self, _request: messages.ReleaseRequest) -> messages.Empty:
        """Free the initial values."""
        self._spill, self._initial = Spill(), {}
        gc.collect()
        sizing.trim_heap()
        return {}

    def share(self, request: messages.ShareRequest) -> messages.Empty:
        """Map the worker's memory."""
        self._reset()
        if self._base:  # The worker may have other shards now.
            self._base.evict()
        self.regions.share(request)
        return {}

    def _reset(self) -> None:
        """Let go of the worker's memory, and of passes that it has abandoned."""
        self._passes.clear()
        self.regions.discard_writes()
        for stage in self.stages:
            stage.unbind()

    def _prepared(self, batch: object) -> Any:
        return device.put(batch.prepare(self.module) if isinstance(batch, processing.Records) else batch)

    def _values(self, stage: Stage, parameters: torch.Tensor, borrowed: Sequence[messages.Region]) -> list[torch.Tensor]:
        """Return a view for each of `stage.used`, from the stage's part of a vector and a region for each borrowed tensor."""
        pairs = zip(borrowed, stage.borrowed.values(), strict=True)
        return stage.split(parameters) + [self.regions.values(region).view(tensor.shape) for region, tensor in pairs]

    def _call(self, stage: Stage, inputs: object) -> Any:
        """Run a stage on a boundary, or the first one on a batch. Return a boundary, or the module's outputs after the last stage."""
        value = inputs.value() if isinstance(inputs, Boundary) else self._prepared(inputs)
        result = stage.call(value)
        return result if stage is self.stages[-1] else Boundary.of(result, stage.name)

    def _finish(self, outputs: Any) -> Any:
        return logits_of(processing.finish(self.module, outputs))

    def _forward(self, stage: Stage, inputs: Any, roles: Sequence[Any]) -> _Segment:
        """Run a stage in a separate graph, so that its result is the same whether or not adjacent stages share the process."""
        leaves = inputs.detached() if stage.index else None
        outputs = self._call(stage, leaves or inputs)
        if stage is self.stages[-1]:
            loss = self.loss.sum(self._finish(outputs), *roles)
            outputs = Boundary([loss.item(), self.loss.count], [loss])
        outputs.spoiled_by = (inputs.spoiled_by if stage.index else "") or (stage.name if outputs.has_nan() else "")
        return _Segment(leaves, outputs)

    def _backward(self, stage: Stage, segment: _Segment, gradients: Boundary) -> Boundary:
        """Turn the gradients of a stage's outputs into those of its inputs. Their structure carries the loss to all stages."""
        if stage is self.stages[-1]:
            (loss,), (_, terms) = segment.outputs.tensors, segment.outputs.structure
            gradients = Boundary(segment.outputs.structure, [torch.ones_like(loss) if terms and loss is not None else None])
            gradients.spoiled_by = segment.outputs.spoiled_by
        pairs = [
            (output, gradient)
            for output, gradient in zip(segment.outputs.tensors, map(canonical, gradients.tensors), strict=True)
            if output is not None and gradient is not None and output.requires_grad
        ]
        if pairs:
            try:
                torch.autograd.backward([output for output, _ in pairs], [gradient for _, gradient in pairs])
            except RuntimeError as error:
                if "backward through the graph a second time" not in str(error):
                    raise
                raise UserError(
                    f"{stage.name} shares a stored tensor with another stage, the loss function or an earlier call, but each stage has "
                    f"its own backward pass; {_RETURN_IT}"
                ) from error
        leaves = segment.inputs.tensors if segment.inputs else []
        return Boundary(gradients.structure, [leaf if leaf is None else leaf.grad for leaf in leaves], gradients.spoiled_by)

    @contextmanager
    def _initially(self, stage: Stage) -> Iterator[None]:
        """Give a stage its initial values for the duration of a block."""
        with stage.bound(self._initial[name] for name in stage.used):
            yield
        for name in stage.used:
            self._spill.evict(self._initial[name])

    def _forward_for_check(self, *arguments: Any, **keywords: Any) -> Any:
        value: Any = keywords or arguments
        for stage in self.stages:
            with self._initially(stage):
                value = self._call(stage, value)
        return value

    def _backward_for_check(self, inputs: list[Any], *roles: Any) -> None:
        """Run both passes with one stage bound at a time, which also reveals a stage that reads the parameters of another."""
        self.module.train()
        segments: list[_Segment] = []
        for stage in self.stages:
            with self._initially(stage):
                segments.append(self._forward(stage, segments[-1].outputs if segments else inputs[0], roles))
        if math.isnan(segments[-1].outputs.structure[0]):
            origin = segments[-1].outputs.spoiled_by
            raise UserError(f"{origin} returns NaN for a test batch; check the data, and that it uses only its own parameters")
        gradients = _NO_GRADIENT
        for stage in reversed(self.stages):
            with self._initially(stage):
                gradients = self._backward(stage, segments.pop(), gradients)

    def begin(self, request: messages.BeginRequest) -> messages.Empty:
        """Start a pass. The first of a step has the number 0."""
        if request["pass"] == 0:
            self._reset()
        if request.get("guest") and self._base:
            self._base.evict()
        if not self.module.training:
            self.module.train()
        step, own = Step(request, self.regions), self.stages[request["first_stage"] : request["end_stage"]]
        sizes = [stage.size for stage in own]
        gradients: dict[_Use, torch.Tensor] = {}
        remaining = iter(request.get("loans", []))
        for stage, parameters, result in zip(own, step.parameters.split(sizes), step.result.split(sizes), strict=True):
            loans = [next(remaining) for _ in stage.borrowed]
            stage.bind(self._values(stage, parameters, [loan["values"] for loan in loans]))
            places = self._values(stage, result, [loan["gradient"] for loan in loans])
            gradients |= {(stage.index, name): place for name, place in zip(stage.used, places, strict=True)}
        ends = request["micro_batch_ends"]
        step.micro_batches = list(itertools.starmap(slice, itertools.pairwise([0, *ends])))
        self._passes[request["pass"]] = _Pass(own, step, request["seed"], gradients)
        return {}

    @contextmanager
    def _running(self, current: _Pass, stage: Stage, number: int) -> Iterator[None]:
        """Seed and time a stage. `number` is even for the forward pass of a micro-batch, and odd for its backward pass."""
        began = time.perf_counter()
        seed_all(current.seed + number * len(self.stages) + stage.index)
        yield
        current.seconds[stage.index] = current.seconds.get(stage.index, 0) + time.perf_counter() - began

    def forward(self, request: messages.PassRequest) -> messages.ByteCount:
        """Run a micro-batch through the stages of a pass."""
        current, number = self._passes[request["pass"]], request["micro_batch"]
        step, rows = current.step, current.step.micro_batches[number]
        roles = [None if role is None else role[rows] for role in (step.target, step.weights, step.groups)]
        value = self._receive(request) or self._inputs(step.inputs, step.raw)[0][rows]
        current.segments[number] = []
        for stage in current.stages:
            with self._running(current, stage, 2 * number):
                current.segments[number].append(self._forward(stage, value, roles))
            value = current.segments[number][-1].outputs
        return self._send(request, value)

    def backward(self, request: messages.PassRequest) -> messages.ByteCount:
        """Add the gradient of a micro-batch to the result of a pass."""
        current, number = self._passes[request["pass"]], request["micro_batch"]
        segments, gradients = current.segments.pop(number), self._receive(request) or _NO_GRADIENT
        for stage in reversed(current.stages):
            with self._running(current, stage, 2 * number + 1):
                gradients = self._backward(stage, segments.pop(), gradients)
                _collect(stage, current)
        loss, terms = gradients.structure
        current.loss, current.terms = current.loss + loss, current.terms + terms
        current.spoiled_by = current.spoiled_by or gradients.spoiled_by
        return self._send(request, gradients)

    def end(self, request: messages.PassRequest) -> messages.GradientResponse:
        """Complete the result of a pass. Buffers, and frozen parameters outside a base, count as tensors without a gradient."""
        current = self._passes.pop(request["pass"])
        owned = [(stage.index, name) for stage in self.stages for name in stage.tensors]
        unused = current.gradients.keys() - current.sums.keys()
        for use in unused:
            current.gradients[use].zero_()
        if device.current is not None:
            with copying.stopwatch:
                for use, total in current.sums.items():
                    device.download(total, current.gradients[use])
        response: messages.GradientResponse = {
            "loss": current.loss,
            "tokens": current.terms,
            "absent": [position for position, use in enumerate(owned) if use in unused],
            "unused_loans": [position for position, use in enumerate(self._ties()) if use in unused],
            "seconds": list(current.seconds.values()),
            "copying": copying.stopwatch.take(),
        }
        if math.isfinite(current.loss):
            return response
        remedy = "check how it handles extreme values, lower the learning rate, or set 'non_finite: skip'"
        return response | {"loss": str(current.loss), "reason": current.spoiled_by and f"{current.spoiled_by} first returns NaN; {remedy}"}

    def _receive(self, request: messages.PassRequest) -> Boundary | None:
        return Boundary.read(self.regions.local, request["received"]) if "received" in request else None

    def _send(self, request: messages.PassRequest, boundary: Boundary) -> messages.ByteCount:
        return {"bytes": boundary.write(self.regions.local, request["send_at"])} if "send_at" in request else {}

    def write_outputs(self, request: messages.OutputsRequest) -> messages.Empty:
        """Run one stage on a batch in evaluation mode. The first takes the inputs, and the last writes the module's outputs."""
        stage = self.stages[request.get("stage", 0)]
        self.module.eval()
        borrowed = [loan["values"] for loan in request.get("loans", [])]
        self.regions.discard_writes()
        with stage.bound(self._values(stage, self.regions.values(request["parameters"]), borrowed)), torch.no_grad():
            if stage.index == 0:
                seed_all(0)  # A prepare method that ignores `training` must not make predictions depend on earlier requests.
                batch = self._inputs([self.regions.tensor(request["inputs"][0])], request.get("raw"))[0]
                self._evaluated = [batch[i : i + 1] for i in range(len(batch))] if labels.unlabeled else [batch]
            for index, value in enumerate(self._evaluated):
                self._evaluated[index] = self._call(stage, value)
                if stage is self.stages[-1]:  # Reduce now, because the raw outputs may be much larger than the result.
                    self._evaluated[index] = self._rows_of(self._evaluated[index], request["inputs"][0]["shape"][0])
        if stage is self.stages[-1]:
            self.regions.values(request["result"]).copy_(torch.cat(self._evaluated).reshape(-1))
            self._evaluated = []
        return {}

    def _rows_of(self, outputs: Any, records: int) -> torch.Tensor:
        if labels.unlabeled:
            loss, count = tokens.summed(self._finish(outputs))
            return torch.tensor([[loss.item(), count]], dtype=torch.float32)
        return expand_logits(as_matrix(self._finish(outputs), records), self.request["outputs"])

    def verbs(self) -> dict[str, Callable[[Any], Mapping[str, object]]]:
        """Return the handlers of the requests that follow `describe`."""
        return {
            "initial": self.write_initial, "release": self.release, "share": self.share, "outputs": self.write_outputs,
            "begin": self.begin, "forward": self.forward, "backward": self.backward, "end": self.end,
        }  # fmt: skip


def _collect(stage: Stage, current: _Pass) -> None:
    """Move the gradients of a stage into the sums, so that a process never has a second copy of all of them."""
    for name, tensor in stage.used.items():
        if tensor.grad is not None:
            use = stage.index, name
            if use in current.sums:
                current.sums[use].add_(tensor.grad)
            else:
                place = current.gradients[use]
                total = place if device.current is None else torch.empty_like(place, device=device.current)
                current.sums[use] = total.copy_(tensor.grad.to_dense())
            tensor.grad = None
