"""Compute gradients and outputs of a module whose parameters the worker owns."""

from __future__ import annotations

import abc
import contextlib
import math
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import torch

from weir._task import messages
from weir.declare import declaration
from weir.embedding import describe, embeddings, ignored_requests
from weir.training import device, export, labels, nonfinite, numerics, processing, sizing
from weir.training.base import Base
from weir.training.early import EarlyGradients
from weir.training.errors import UserError, brief, refuse_mistakes
from weir.training.forward import expand_logits, raw_forward, run_forward
from weir.training.hidden import HiddenState
from weir.training.load import build
from weir.training.loss import Loss
from weir.training.memory import Regions
from weir.training.provenance import Provenance
from weir.training.sample import Sample, lazy_inputs
from weir.training.sanity import Findings, SanityCheck, allow_nondeterminism
from weir.training.scaling import find_truncation
from weir.training.seeds import seed_all, seed_torch
from weir.training.step import Step
from weir.training.unregistered import unregistered_layers
from weir.training.unsaved import UnsavedState, reset_buffers
from weir.training.values import Values

Respond = Callable[[messages.GradientResponse], None]


class UserModule(abc.ABC):
    """A user's module and the state needed to run it. The constructor builds the module; `describe` finishes the setup."""

    def __init__(
        self, kind: type[torch.nn.Module], provenance: Provenance, request: messages.DescribeRequest, descriptor: int, respond: Respond
    ) -> None:
        self.kind, self.provenance, self.request, self.respond = kind, provenance, request, respond
        self.regions = Regions(descriptor)
        self.module = self._build()
        self.hidden = HiddenState(self.module) if request.get("hidden") else None
        self.unsaved = UnsavedState(self.hidden) if self.hidden and "sample" in request else None
        self.observed: messages.HiddenState = {}  # what the check has learned about the hidden state
        self.embeddings = embeddings(self.module)
        self.processing = self._find_processing()
        self.sample = Sample(request, prepares=self.prepares) if "sample" in request else None  # Prediction-only processes get no sample.

    def construct(self) -> torch.nn.Module:
        """Call the constructor with the arguments and the seed of the job."""
        derived = {"inputs": self.request["features"]} | ({} if labels.unlabeled else {"outputs": self.request["outputs"]})
        arguments, separate_tables = self.request.get("arguments") or {}, self.request.get("separate_tables", False)
        return build(self.kind, arguments, derived, self.request["seed"], separate_tables=separate_tables)

    @abc.abstractmethod
    def _build(self) -> torch.nn.Module: ...

    def _prepare_loss(self, trainable: Mapping[str, torch.Tensor]) -> None:
        kind, request = self.kind, self.request
        if not trainable:
            raise UserError("; ".join([f"{kind.__name__} has no trainable parameters", *unregistered_layers(self.module)]))
        if labels.unlabeled and declaration(kind).loss:
            raise UserError("the data has no label to pass to the loss function; return (loss, tokens) from forward instead")
        custom_loss = None if labels.unlabeled else device.put_function(declaration(kind).loss) or getattr(self.module, "loss", None)
        self.loss = Loss(custom_loss, request["classes"], batches=request.get("batches", False))

    def _find_processing(self) -> messages.Processing | None:
        """Enable the module's methods `prepare` and `finish`, and return their description, or None if it has neither."""
        raw = [column["name"] for column in self.request.get("raw", [])]
        self.prepares, finishes = (
            processing.methods_of(self.module, has_raw=bool(raw)) if self.request.get("processing") else (False, False)
        )
        if raw and not self.prepares:
            raise UserError(
                f"the data has raw values, which forward cannot receive; add a method prepare(self, records, training) that turns "
                f"records[{raw[0]!r}] into tensors"
            )
        if finishes:
            processing.enable_finish(self.module)
        if self.prepares or finishes:
            return {"prepares": self.prepares, "files": self.provenance.seal(self.module)}
        self.provenance.stop()
        return None

    def _inputs(self, tensors: list[torch.Tensor], raw: messages.Region | None) -> list[Any]:
        """Return the inputs of a request, with the features replaced by records if the module prepares them."""
        if not self.prepares:
            return tensors
        values = processing.split_values(self.regions.content(raw)) if raw else []
        return [processing.Records.of(tensors[0], self.request.get("raw", []), values), *tensors[1:]]

    def _check(
        self, request: messages.DescribeRequest, trainable: Mapping[str, torch.Tensor], backward: Callable[..., object]
    ) -> tuple[Findings, list[str]]:
        """Check the module, unless the request has the findings of another process. Return the findings and the warnings."""
        if "findings" in request:
            if name := request["findings"].get("first_call"):  # Only the processes of a pipeline cannot repeat such a check.
                raise UserError(
                    f"the first call of a stage draws {name}, so each process would train with other values; "
                    "register it as a buffer in the constructor"
                )
            return Findings(**request["findings"]), []
        if self.sample is None:
            return Findings(), []
        check = SanityCheck(self.module, trainable, self.loss, backward, self.request, self.sample)
        refuse_mistakes(request, ignored_requests(self.embeddings) + check.mistakes)
        if self.hidden and self.unsaved:
            self.observed = check.observe(self.hidden)
            check.check_shards(self.unsaved)
        return check.findings, check.notes

    def _description(self, findings: Findings, notes: list[str], tensors: Mapping[str, torch.Tensor]) -> messages.Description:
        """Apply the findings of the check, and return the fields common to all descriptions."""
        # This makes the first gradient call train() on all layers, including those that a library left in eval mode.
        self.module.eval()
        if self.unsaved:
            self.unsaved.begin_training()
        if not findings.deterministic:
            allow_nondeterminism()
        self.loss.returns_sum, self.loss.reads_groups = findings.returns_sum, findings.reads_groups
        if self.processing:
            self.provenance.check_sealed()
        self.provenance.stop()
        shared = vars(findings) | ({"first_call": self.observed["first_call"]} if self.observed.get("first_call") else {})
        return {
            "tensors": [{"name": name, "shape": list(tensor.shape)} for name, tensor in tensors.items()],
            "embeddings": describe(self.embeddings),
            "processing": self.processing,
            "groups": self.loss.reads_groups,
            "numerics": numerics.name(),
            "repeatable": findings.reproducible,
            "notes": notes,
            "findings": None if findings.changes_module else shared,
            "hidden": (self.observed or {"constants": self.hidden.constants}) if self.hidden else None,
        }


class TrainedModule(UserModule):
    """A module that each process holds as a whole."""

    def __init__(
        self, kind: type[torch.nn.Module], provenance: Provenance, request: messages.DescribeRequest, descriptor: int, respond: Respond
    ) -> None:
        super().__init__(kind, provenance, request, descriptor, respond)
        if any(isinstance(parameter, torch.nn.UninitializedParameter) for parameter in self.module.parameters()):
            if self.prepares:
                raise UserError("a module with a prepare method cannot have lazy layers; give each layer its input size")
            with torch.no_grad():  # Lazy layers infer their sizes from the first batch.
                self.module.eval()  # This batch must not update running averages.
                features, *embedded = lazy_inputs(request, self.sample, self.embeddings)
                try:
                    run_forward(self.module, features, embedded)
                except Exception as error:
                    if note := find_truncation(self.module, request, [features, *embedded]).message:
                        raise UserError(f"{brief(error)}; {note}") from error
                    raise

    def _build(self) -> torch.nn.Module:
        module = sizing.build_within(self.request.get("limit", 0), self.construct)
        return module if device.current is None else module.to(device.current)

    def size(self) -> messages.Size:
        """Return the size of the parameters."""
        return sizing.size_of(self.module.parameters())

    def _complete(self, request: messages.DescribeRequest) -> None:
        """Load the frozen tensors, which another worker may have stored since the module was built, and prepare for training."""
        self.base = Base(self.module, self.regions.local.descriptor, request.get("base"))
        self.values = Values(self.module, self.base.names)
        self._prepare_loss(self.values.trainable)
        self.explained_nonfinite = False
        self.has_batch_norm = any(isinstance(part, torch.nn.modules.batchnorm._BatchNorm) for part in self.module.modules())
        # Batch norm with momentum=None weights a batch by the number of earlier batches, which is the step count times
        # the layer's calls per step.
        norms = [part for part in self.module.modules() if isinstance(part, torch.nn.modules.batchnorm._NormBase)]
        self.counters = [norm.num_batches_tracked for norm in norms if norm.momentum is None and norm.num_batches_tracked is not None]
        self.calls = [1] * len(self.counters)
        self.totals: messages.GradientResponse = {}  # the loss and the tokens of the current step, also for its interim responses
        self.early = EarlyGradients(self.values.trainable, lambda interim: self.respond(interim | self.totals))

    def describe(self, request: messages.DescribeRequest) -> messages.Description:
        """Describe the module to the worker, and write its initial values to the shared memory if the request has a place for them."""
        self._complete(request)
        tensors = self.values.all()
        if offset := request.get("start"):  # Write the initial values first, because the check may change them.
            for tensor in tensors.values():
                self.regions.values({"offset": offset, "bytes": 4 * tensor.numel()}).view(tensor.shape).copy_(tensor.detach())
                offset += 4 * tensor.numel()
        findings, notes = self._check(request, self.values.trainable, self.backward)
        if "findings" not in request and self.sample is not None:
            findings.changes_module |= self.base.is_modified()
        self.seed_generators = seed_all if findings.uses_other_generators else seed_torch
        averages = sum(tensor.numel() for tensor in self.values.averages.values())
        return self._description(findings, notes, tensors) | {"averages": averages, "unshared": self.base.unshared_bytes()}

    def backward(
        self, inputs: list[Any], target: torch.Tensor, weights: torch.Tensor | None = None, groups: torch.Tensor | None = None
    ) -> torch.Tensor:
        """Return the loss of a batch, and leave the gradients in the parameters' `grad` attributes."""
        self.values.clear_gradients()
        loss, _ = self._loss(inputs, target, weights, groups)
        self.early.backward(loss)
        return loss

    def _loss(
        self, inputs: list[Any], target: torch.Tensor, weights: torch.Tensor | None, groups: torch.Tensor | None
    ) -> tuple[torch.Tensor, int]:
        """Return the summed loss of a batch, and the number of its records or tokens."""
        if not self.module.training:
            self.module.train()
        factor = 1.0
        if self.has_batch_norm and len(target) == 1:  # Batch norm rejects a single record. Duplicating it gives the same gradient.
            inputs, target, factor = [processing.doubled(part) for part in inputs], torch.cat([target, target]), 0.5
            weights, groups = (None if role is None else torch.cat([role, role]) for role in (weights, groups))
        loss = self.loss.sum(raw_forward(self.module, inputs[0], inputs[1:]), target, weights, groups)
        if factor != 1:
            loss = loss * factor
        return loss, int(self.loss.count * factor)

    def _micro_batches(self, step: Step, seed: int) -> Iterator[tuple[list[Any], list[Any]]]:
        """Yield the inputs of each micro-batch with its target, weights and groups, after seeding the generators for it."""
        whole = self._inputs(step.inputs, step.raw), [step.target, step.weights, step.groups]
        for index, rows in enumerate(step.micro_batches):
            self.seed_generators(seed + index)
            if len(step.micro_batches) == 1:
                yield whole
            else:
                yield [part[rows] for part in whole[0]], [None if part is None else part[rows] for part in whole[1]]

    def _accumulate(self, step: Step, seed: int) -> tuple[float, int]:
        """Add the gradients of a step's micro-batches in the parameters' `grad`. Return the summed loss and its records or tokens."""
        self.values.clear_gradients()
        self.early.begin(None)
        total, count = 0.0, 0
        for number, (inputs, roles) in enumerate(self._micro_batches(step, seed), 1):
            loss, terms = self._loss(inputs, *roles)
            total, count = total + loss.item(), count + terms
            self.totals = {"loss": total, "tokens": count} if labels.unlabeled else {"loss": total}
            if number == len(step.micro_batches) and step.early and not self.counters and math.isfinite(total):
                self.early.begin(self.values.split(step.result))
            if terms:
                self.early.backward(loss)
            del loss  # Without a backward pass, the loss keeps the activations alive.
        return total, count

    def step(self, request: messages.GradientRequest) -> Step:
        """Resolve the tensors that a gradient request refers to."""
        return Step(request, self.regions)

    def gradient(self, step: Step, seed: int, number: int | None = None) -> float:
        """Write the gradient of the summed loss and return that loss. `number` is the number of earlier steps."""
        # Retry if the calls per step were estimated wrongly, so that the result does not depend on the estimate.
        for _ in range(2):
            self.base.reset()
            self.values.load(step.parameters)
            before = [int(counter.add_(number * calls)) for counter, calls in zip(self.counters, self.calls, strict=True)] if number else []
            step.begin()
            with contextlib.nullcontext() if step.early else self.values.collecting(step.result):
                loss, count = self._accumulate(step, seed)
            observed = [int(counter) - count for counter, count in zip(self.counters, before, strict=False)]
            if not observed or observed == self.calls:
                break
            self.calls = observed
        self.values.write_gradients(step.parameters, step.result, count, self.early.written)
        step.end()
        return loss

    def explain_nonfinite(self, step: Step, seed: int) -> str:
        """Describe the origin of a non-finite loss. This is slow, so it is done only once."""
        if self.explained_nonfinite:
            return ""
        self.explained_nonfinite = True
        return nonfinite.find_origin(self.module, self.values.all(), (inputs for inputs, _ in self._micro_batches(step, seed)))

    def write_outputs(self, request: messages.OutputsRequest) -> None:
        """Write the module's outputs for a batch."""
        self.base.reset()
        self.values.load(self.regions.values(request["parameters"]))
        # A module may cache results computed from earlier parameters until train() is called.
        if request.get("after_training"):
            self.module.train()
        self.module.eval()
        if self.prepares:
            seed_all(0)  # A prepare method that ignores `training` must not make predictions depend on earlier requests.
        with torch.inference_mode():
            features, *embedded = self._inputs([self.regions.tensor(part) for part in request["inputs"]], request.get("raw"))
            outputs = expand_logits(run_forward(self.module, features, embedded), self.request["outputs"])
            self.regions.values(request["result"]).copy_(outputs.reshape(-1))

    def resets(self, request: messages.ResetsRequest) -> list[str]:
        """Return the names of the buffers that forward passes have modified and that change a result when reset."""
        if (sample := self.sample) is None:
            return []

        def load() -> None:
            self.base.reset()
            self.values.load(self.regions.values(request["parameters"]))

        def call() -> torch.Tensor:
            inputs = sample.inputs(self.embeddings)
            if not self.module.training:
                return run_forward(self.module, inputs[0], inputs[1:])
            target = sample.target[: sample.limit]
            groups = torch.zeros(len(target), dtype=torch.int64) if self.request.get("groups") else None
            return self._loss(inputs, target, None, groups)[0]

        return reset_buffers(self.module, self.values.were_reset | self.base.were_reset, load, call)

    def network(self) -> messages.ByteCount:
        """Write the module's ONNX graph to the shared memory."""
        if labels.unlabeled:
            raise UserError("it returns its own loss")
        if self.sample is None:
            raise UserError("cannot trace the model for ONNX export: no sample input is available")
        graph = export.network(self.module, {**self.values.all(), **self.base.tensors}, self.sample, self.request["outputs"])
        self.regions.local.write_bytes(graph)
        return {"bytes": len(graph)}
