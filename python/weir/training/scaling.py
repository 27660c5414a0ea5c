"""Detect modules that use normalized features as integers, such as token ids."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import torch
from torch.overrides import TorchFunctionMode

from weir._task import messages
from weir.training.forward import run_forward
from weir.training.processing import features_of

_ROUNDS = {"round", "floor", "ceil", "trunc"}
_CASTS = {"long", "int", "short", "char", "byte", "to", "type", "type_as", "as_tensor", "tensor"}
# Operations whose result has the scale of their operands.
_KEEPS_SCALE = _ROUNDS | _CASTS | {
    "getitem", "select", "narrow", "index_select", "split", "chunk", "unbind", "cat", "stack", "view", "reshape", "flatten", "squeeze",
    "unsqueeze", "t", "transpose", "permute", "contiguous", "clone", "detach", "float", "double", "nan_to_num", "abs", "clamp", "clip",
    "clamp_min", "clamp_max", "add", "radd", "sub",
}  # fmt: skip
_MESSAGE = (
    "the model converts features to integers, but they are normalized, so ids and counts have lost their values; "
    """set 'normalize: none' in the split step, or pass settings={"split.normalize": "none"} to weir.train"""
)


@dataclass(frozen=True)
class Truncation:
    """What a forward pass does to normalized features. `message` is empty unless it truncates or rounds them."""

    message: str = ""
    is_mistake: bool = False  # They become integers as they are. A module that first rescales them may be binning them on purpose.


def find_truncation(module: torch.nn.Module, request: messages.DescribeRequest, inputs: Sequence[torch.Tensor]) -> Truncation:
    """Observe a forward pass in evaluation mode."""
    if not request.get("scaled"):
        return Truncation()
    features, *embedded = [part.clone() for part in inputs]
    tracker = _Tracker(features_of(features))
    module.eval()
    with contextlib.suppress(Exception), torch.no_grad(), tracker:  # The caller's own forward pass reports errors.
        run_forward(module, features, embedded)
    return Truncation(_MESSAGE, tracker.reads_ids) if tracker.truncated else Truncation()


class _Tracker(TorchFunctionMode):
    """Tracks the tensors that are computed from the features alone, without parameters."""

    def __init__(self, features: torch.Tensor) -> None:
        super().__init__()
        self.derived = {id(features): features}  # Holding the tensors prevents their IDs from being reused.
        self.unscaled = {id(features)}  # the derived tensors that have the scale of the features
        self.rounded: set[int] = set()  # the unscaled tensors that have lost a fraction
        self.truncated = False
        self.reads_ids = False

    def __torch_function__(
        self, func: Callable[..., Any], _types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        operands = list(_floats([*args, *(kwargs or {}).values()]))
        if not operands or any(id(operand) not in self.derived for operand in operands):
            return func(*args, **(kwargs or {}))
        name = getattr(func, "__name__", "").strip("_")
        fractional = name in _ROUNDS | _CASTS and bool(((operands[0] - operands[0].round()).abs() > 1e-3).any())
        result = func(*args, **(kwargs or {}))
        outputs = list(_floats([result]))
        is_cast = name in _CASTS and isinstance(result, torch.Tensor) and not outputs and result.dtype != torch.bool
        truncates = fractional and (is_cast or name in _ROUNDS)
        self.truncated |= truncates
        self.derived.update((id(output), output) for output in outputs)
        results = {id(output) for output in outputs}
        if name not in _KEEPS_SCALE or any(id(operand) not in self.unscaled for operand in operands):
            self.unscaled -= results  # The operation may be in place.
            return result
        self.unscaled |= results
        if truncates or id(operands[0]) in self.rounded:
            self.rounded |= results
            self.reads_ids |= is_cast
        return result


def _floats(values: Sequence[Any]) -> Iterator[torch.Tensor]:
    """Yield the floating-point tensors in nested lists and tuples."""
    for value in values:
        if isinstance(value, (list, tuple)):
            yield from _floats(value)
        elif isinstance(value, torch.Tensor) and value.is_floating_point():
            yield value
