"""Check a module on a sample of the training data, to report mistakes before the first training step."""

from __future__ import annotations

import contextlib
import enum
import math
import warnings
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import torch

from weir._task import messages
from weir.embedding import embeddings
from weir.training import device, errors, labels, numerics
from weir.training.forward import raw_forward, run_forward
from weir.training.hidden import HiddenState, generator_states
from weir.training.loss import Loss
from weir.training.probabilities import probability_mistake
from weir.training.processing import Records, doubled, is_equal
from weir.training.sample import Sample
from weir.training.scaling import find_truncation
from weir.training.seeds import other_generator_states, seed_all
from weir.training.sizing import trim_heap
from weir.training.unregistered import unregistered_layers, untrained_layers
from weir.training.unsaved import UnsavedState, are_close, complete

_AMPLIFICATION = 16  # as in Go's package program
_MOVE_IT = "Weir moves only parameters, buffers and inputs to the GPU, so register the tensor as a buffer, or move it with .to(x.device)"


def allow_nondeterminism() -> None:
    """Allow PyTorch operations that have no deterministic implementation."""
    numerics.enable_determinism(warn_only=True)
    warnings.filterwarnings("ignore", message=".*deterministic")


def _close(a: torch.Tensor, b: torch.Tensor, tolerance: float) -> bool:
    """Report whether two tensors differ by at most a fraction of the largest value. The result is false if either has a NaN."""
    return bool((a - b).abs().max() <= tolerance * a.abs().max())


@dataclass
class Findings:
    """What the other processes of a job need from the check. The defaults suit a module that has not been checked."""

    reproducible: bool = False
    deterministic: bool = False  # PyTorch has deterministic implementations of all operations.
    uses_other_generators: bool = True
    returns_sum: bool = False
    reads_groups: bool = False
    # The first calls leave state in the module, such as a matrix that is drawn when it is first used. Each process must then
    # run the check, or that state would depend on the batch that the process happens to get first.
    changes_module: bool = False


@dataclass(eq=False)
class _Identity:
    """Compares an object by identity, and keeps it alive, because its `id` could be reused."""

    value: Any

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Identity) and other.value is self.value

    def __hash__(self) -> int:
        return id(self.value)


def _fingerprint(value: Any, depth: int = 3) -> Any:
    """Return a summary of an attribute that changes if it is assigned, filled or written to."""
    if isinstance(value, torch.Tensor):
        return _Identity(value), value.is_inference() or value._version
    if isinstance(value, bool | int | float | str | enum.Enum | None):
        return repr(value)
    if depth and isinstance(value, dict | list | tuple | set):
        return [_fingerprint(item, depth - 1) for item in (value.values() if isinstance(value, dict) else value)]
    if depth and not isinstance(value, torch.nn.Module):
        return _Identity(value), _fingerprint(getattr(value, "__dict__", None), depth - 1)
    return _Identity(value)


def _state_of(module: torch.nn.Module) -> list[Any]:
    """Summarize what a module keeps besides the contents of its parameters and buffers, which each request resets."""
    module.eval()  # The mode may set other attributes.
    return [
        [_Identity(tensor) for tensor in value.values()] if name in ("_parameters", "_buffers") else _fingerprint(value)
        for part in module.modules()
        for name, value in vars(part).items()
    ]


def _state_in_shards(names: list[str]) -> str:
    return (
        f"a stage keeps state between calls, probably in {' or '.join(names[:3])}, which a pipeline with several shards "
        "does not support; compute the outputs only from the inputs, parameters and constant buffers"
    )


class SanityCheck:
    """Runs one forward and backward pass on as much of the sample as a training step has, and collects warnings and mistakes."""

    def __init__(
        self,
        module: torch.nn.Module,
        trainable: Mapping[str, torch.Tensor],
        loss: Loss,
        backward: Callable[..., object],
        request: messages.DescribeRequest,
        sample: Sample,
    ) -> None:
        self.module, self.loss, self.backward, self.request = module, loss, backward, request
        self.notes = unregistered_layers(self.module)
        self.mistakes: list[str] = []  # Each would make the trained model wrong.
        self.findings = Findings(reproducible=True, deterministic=True)
        has_batch_norm = any(isinstance(part, torch.nn.modules.batchnorm._BatchNorm) for part in module.modules())
        self.min_records = 2 if has_batch_norm else 1
        self.limit = max(sample.limit, self.min_records)
        self.all_inputs, self.all_target = sample.inputs(embeddings(module), len(sample.target)), sample.target
        self.inputs, self.target = [part[: self.limit] for part in self.all_inputs], sample.target[: self.limit]
        self.trainable = trainable
        self.with_gradient: set[int] = set()
        self.has_drawn = False  # whether the module has drawn random numbers in evaluation mode
        state = _state_of(module)
        versions = {name: parameter._version for name, parameter in trainable.items()}
        with self._evaluating():
            truncation = find_truncation(self.module, self.request, self.inputs)
        scaling = truncation.message
        if truncation.is_mistake:
            self.mistakes.append(scaling)
        elif scaling:
            self.notes.append(scaling)
        seed_all(0)
        before = other_generator_states()
        try:
            self._compute()
        except errors.UserError:
            raise
        except Exception as error:
            if device.is_mismatch(error):
                raise errors.UserError(f"{errors.brief(error)}; {_MOVE_IT}") from error
            raise errors.UserError(f"{errors.brief(error)}{self._shapes(error)}" + f"; {scaling}" * bool(scaling)) from error
        self.mistakes += untrained_layers(self.module)
        # Augmentation may use a generator only now and then, or only for records that were left out.
        is_partial = isinstance(self.inputs[0], Records) or len(self.target) < len(self.all_target)
        self.findings.uses_other_generators = is_partial or other_generator_states() != before
        if isinstance(self.inputs[0], Records):
            self._check_prepare(self.inputs[0])
        for name, parameter in trainable.items():
            if parameter._version != versions[name]:
                raise errors.UserError(
                    f"the model modifies parameter {name} in place, but only the parameter servers may update it; modify a copy"
                )
            if id(parameter) not in self.with_gradient:
                self.notes.append(
                    f"parameter {name} receives no gradient from a test batch; if no batch uses it, it keeps its initial values"
                )
        self.findings.returns_sum, self.findings.reads_groups = loss.returns_sum, loss.reads_groups
        self.findings.changes_module |= _state_of(module) != state

    @contextlib.contextmanager
    def _evaluating(self) -> Iterator[None]:
        """Switch to evaluation mode. Without dropout, random numbers probably initialize something, perhaps outside the module."""
        self.module.eval()
        before = generator_states()
        yield
        self.has_drawn |= generator_states() != before
        self.findings.changes_module |= self.has_drawn

    def observe(self, hidden: HiddenState) -> messages.HiddenState:
        """Return what the check has revealed of the hidden state."""
        is_sharded = self.request.get("pipeline_shards", 0) > 1
        changed = hidden.changed() if is_sharded and self.findings.reproducible else []
        if not self.has_drawn and not changed:
            return hidden.describe(has_drawn=False, draws=False)
        before = generator_states()
        outputs = self._evaluate(self.inputs[0])
        draws = generator_states() != before  # Sampling draws random numbers in every call; initialization draws only once.
        # No process of a sharded pipeline has the state of all stages, so none could record what was trained.
        if changed and not draws and not torch.allclose(outputs, self.outputs, 1e-5, 1e-6, equal_nan=True):
            raise errors.UserError(_state_in_shards(changed))
        return hidden.describe(has_drawn=self.has_drawn, draws=draws)

    def check_shards(self, unsaved: UnsavedState) -> None:
        """Look for state in a sharded pipeline that has no effect on the sample, but may have one on other records."""
        if self.request.get("pipeline_shards", 0) <= 1 or not self.findings.reproducible:
            return

        def differs(features: torch.Tensor | Records, usual: torch.Tensor) -> bool:
            with contextlib.suppress(Exception):  # The module may reject the values of an experiment.
                return not are_close(self._evaluate(features), usual)
            return False

        features, is_shown = self.inputs[0], False
        if not (names := complete(unsaved.search(), lambda: differs(features, self.outputs))):
            return
        with contextlib.suppress(Exception):  # The features may be records, or IDs.
            trained = self._evaluate(features * _AMPLIFICATION)
            with unsaved.as_constructed():
                is_shown = differs(features * _AMPLIFICATION, trained)
        if is_shown:
            raise errors.UserError(_state_in_shards(names))
        self.notes.append(f"the stored model may differ from the trained one: {_state_in_shards(names)}")

    def _evaluate(self, features: torch.Tensor | Records) -> torch.Tensor:
        self.module.eval()
        with torch.no_grad():
            return run_forward(self.module, features, self.inputs[1:])

    def _check_prepare(self, records: Records) -> None:
        """Detect augmentation with a generator that Weir does not seed."""
        prepared = []
        for _ in range(2):
            seed_all(0)
            prepared.append(records.prepare(self.module))
        if not is_equal(*prepared):
            self.findings.reproducible = False
            self.notes.append(
                "this training job is not bit-for-bit reproducible: prepare returns different tensors for the same records and seed; "
                "use the global generators of torch, random or numpy.random, or seed your own from them in each call"
            )

    def _compute(self) -> None:
        """Compute outputs and a gradient, and detect operations that PyTorch reports as nondeterministic."""
        try:
            self._outputs()
            self._gradient()
        except RuntimeError as error:
            if "deterministic" not in str(error):
                raise
            self.findings.reproducible = self.findings.deterministic = False
            self.notes.append(f"this training job is not bit-for-bit reproducible: {str(error).partition(', but')[0]}")
            allow_nondeterminism()
            self._outputs()
            self._gradient()

    def _gradient(self) -> None:
        """Find the parameters that receive a gradient. Each gradient is dropped at once, since together they are as large as the model."""

        def drop(parameter: torch.Tensor) -> None:
            if parameter.grad is not None:
                self.with_gradient.add(id(parameter))
                parameter.grad = None
                if parameter.nbytes >= 1 << 20:  # malloc may not reuse this gradient's memory for the next gradient.
                    trim_heap()

        with contextlib.ExitStack() as hooks:
            self.loss.observer = self._check_logits
            hooks.callback(setattr, self.loss, "observer", None)
            for parameter in self.trainable.values():
                if parameter.requires_grad:
                    hooks.enter_context(parameter.register_post_accumulate_grad_hook(drop))
            self.backward(self.inputs, self.target, None, self._groups(len(self.target)))
        for parameter in self.trainable.values():  # The module may assign a gradient itself.
            drop(parameter)

    def _check_logits(self, outputs: object) -> None:
        if mistake := probability_mistake(outputs, self.request["classes"], has_own_loss=self.loss.custom is not None):
            self.mistakes.append(mistake)

    def _check_evaluated_logits(self) -> None:
        """Detect a module that applies its sigmoid or softmax only in evaluation mode. That needs an autograd graph."""
        has_classes = any(label.classes for label in labels.current)
        may_be_probability = ((self.outputs >= 0) & (self.outputs <= 1)).all(0)
        if has_classes and may_be_probability.any():
            with contextlib.suppress(Exception), self._evaluating():  # Evaluation mode need not support gradients.
                self._check_logits(raw_forward(self.module, self.inputs[0], self.inputs[1:]))

    def _outputs(self) -> None:
        """Check that the number of outputs per record matches the label."""
        request = self.request
        with self._evaluating(), torch.no_grad():
            outputs = run_forward(self.module, self.inputs[0], self.inputs[1:])
        self.outputs, count = outputs, outputs.shape[1]
        classes = request["classes"]
        if len(labels.current) > 1 and count != len(labels.current):
            names = [label.name for label in labels.current]
            raise errors.UserError(
                f"the model returns {count} values per record, but the data has the labels {names}; return one value for each, "
                "as the columns of a tensor or as a dictionary by label"
            )
        if count != request["outputs"] and not (classes == 2 and count == 1):
            wanted = f"has {classes} classes" if classes else "is numeric"
            raise errors.UserError(
                f"the model returns {count} values per record, but the label {request['label']} {wanted}; set the size of the last "
                f"layer from the constructor's 'outputs' parameter, which is {request['outputs']}"
            )
        self._check_evaluated_logits()
        # For one record, the sum is the mean. A group is never split, so its batch may be larger.
        if self.loss.custom is not None and (self.limit > 1 or request.get("groups")):
            self._find_reduction()

    def _find_reduction(self) -> None:
        """Determine whether a custom loss is a sum over the records, in which case it doubles when the batch is duplicated."""
        try:
            growth, tolerance = self._growth(), 1e-3
        except Exception:  # The loss may need state that forward sets only in training mode, where dropout adds noise.
            self.module.train()
            growth, tolerance = self._growth(), 0.25
        self.loss.returns_sum = abs(growth - 2) < tolerance
        if not self.loss.returns_sum and not abs(growth - 1) < tolerance:
            self.notes.append(
                "cannot determine whether the loss is a mean or a sum over the records, so it is treated as a mean; "
                "if it is a sum, divide it by the batch size or return one value per record"
            )
        elif not self.loss.reads_groups and self._depends_on_partition():
            self.notes.append(
                "the loss of a batch is not the size-weighted mean of the losses of its parts, so the result depends on the number "
                "of replicas; return one value per record that does not depend on the others. With class weights, use "
                'cross_entropy(outputs, target, weight=weight, reduction="none"), and scale the weights so that their mean over '
                "the training records is 1"
            )

    def _depends_on_partition(self) -> bool:
        """Report whether the loss or its gradient changes when the sample is divided, as it is among replicas."""
        index = torch.arange(len(self.target))
        try:
            for target in self._small_targets():
                whole, repeated = (self._in_parts(target, [index]) for _ in range(2))
                first_label = target.reshape(len(target), -1)[:, 0].nan_to_num(0)
                # Also split by class, since halves may have equal class ratios.
                for first in (index < len(index) // 2, first_label == first_label.min()):
                    if first.all():
                        continue
                    divided = self._in_parts(target, [index[first], index[~first]])
                    if any(_close(a, b, 1e-6) and not _close(a, c, 1e-3) for a, b, c in zip(whole, repeated, divided, strict=True)):
                        return True
        except Exception:  # The module may reject small batches. Real errors surface in the gradient of the whole sample.
            return False
        return False

    def _in_parts(self, target: torch.Tensor, parts: list[torch.Tensor]) -> tuple[torch.Tensor, torch.Tensor]:
        """Return the loss summed over the parts, and its gradient, which also differs if all records have the same loss."""
        losses, gradients = [], []
        for part in parts:
            outputs = raw_forward(self.module, self.inputs[0][part], [rows[part] for rows in self.inputs[1:]])
            losses.append(self.loss.sum(outputs, target[part], groups=self._groups(len(part))))
            heads = [outputs[label.name] for label in labels.current] if isinstance(outputs, Mapping) else [outputs]
            gradients.append(torch.cat([g.reshape(len(part), -1) for g in torch.autograd.grad(losses[-1], heads)], 1))
        return torch.stack(losses).sum().detach(), torch.cat(gradients).cpu()[torch.cat(parts).argsort()]

    def _groups(self, records: int, copies: int = 1) -> torch.Tensor | None:
        """Return synthetic groups if the data has any: one for each copy of the records."""
        return torch.arange(records) // (records // copies) if self.request.get("groups") else None

    def _targets(self) -> list[torch.Tensor]:
        """Return the labels of the whole sample and, since it may have only one class, labels with several."""
        classes, target = self.request["classes"], self.all_target
        return [target, torch.arange(len(target), dtype=target.dtype) % classes] if classes else [target]

    def _small_targets(self) -> list[torch.Tensor]:
        """Return labels for the records of `inputs`: their own, and others that together cover the classes of `_targets`."""
        classes, records = self.request["classes"], len(self.target)
        firsts = range(0, min(classes, len(self.all_target)), records)
        return [self.target, *((first + torch.arange(records, dtype=self.target.dtype)) % classes for first in firsts)]

    def _growth(self) -> float:
        """Return the factor by which the loss grows with a doubled batch, or NaN if it is 0 or not finite."""
        size = min(max(self.limit // 2, self.min_records), len(self.all_target))
        for targets in self._targets():
            once = twice = 0.0
            for first in range(0, len(targets) - size + 1, size):
                inputs, target = [part[first : first + size] for part in self.all_inputs], targets[first : first + size]
                loss = self._loss(inputs, target)
                if self.loss.per_record:
                    return 1
                if loss != 0 and math.isfinite(loss):
                    once, twice = once + loss, twice + self._loss([doubled(part) for part in inputs], torch.cat([target, target]), copies=2)
                    if not self.module.training:  # The noise of dropout only averages out over the whole sample.
                        break
            if once != 0:
                return twice / once
        return math.nan

    def _loss(self, inputs: list[torch.Tensor], target: torch.Tensor, copies: int = 1) -> float:
        """Return the loss per record. The loss directly follows its forward pass, whose side effects it may use."""
        self.loss.returns_sum = False
        with torch.no_grad():
            outputs = raw_forward(self.module, inputs[0], inputs[1:])
            return float(self.loss.sum(outputs, target, groups=self._groups(len(target), copies))) / len(target)

    def _shapes(self, error: Exception) -> str:
        """Describe the failing layer and the model's input, if the error may be a shape mismatch."""
        request = self.request
        if "raw" in request or not any(word in str(error) for word in ("shape", "size", "dimension", "mat1", "expected", "channels")):
            return ""
        columns = request.get("columns") or []
        named = f" ({columns[0]})" if len(columns) == 1 else f" ({columns[0]} … {columns[-1]})" if columns else ""
        layer = errors.failing_layer(error, self.module)
        return f"; in layer {layer}" * bool(layer) + f"; each record has {request['features']} features{named}"
