"""Detect modules that use normalized features as integers, such as token ids."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import torch
from torch.overrides import TorchFunctionMode

from weir._task import messages
from weir.training.forward import run_forward
from weir.training.processing import features_of

_ROUNDS = {"round", "floor", "ceil", "trunc"}
_CASTS = {"long", "int", "short", "char", "byte", "to", "type", "type_as", "as_tensor", "tensor"}
_NOTE = (
    "the model converts features to integers, but they are normalized, so ids and counts have lost their values; "
    """set 'normalize: none' in the split step, or pass settings={"split.normalize": "none"} to weir.train"""
)


def integer_note(module: torch.nn.Module, request: messages.DescribeRequest, inputs: Sequence[torch.Tensor]) -> str:
    """Return a warning if the module's forward pass truncates or rounds normalized features, and otherwise ""."""
    if not request.get("scaled"):
        return ""
    features, *embedded = [part.clone() for part in inputs]
    tracker = _Tracker(features_of(features))
    module.eval()
    with contextlib.suppress(Exception), torch.no_grad(), tracker:  # The caller's own forward pass reports errors.
        run_forward(module, features, embedded)
    return _NOTE if tracker.truncated else ""


class _Tracker(TorchFunctionMode):
    """Tracks the tensors that are computed from the features alone, without parameters."""

    def __init__(self, features: torch.Tensor) -> None:
        super().__init__()
        self.derived = {id(features): features}  # Holding the tensors prevents their IDs from being reused.
        self.truncated = False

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
        if fractional and (name in _ROUNDS or (not outputs and getattr(result, "dtype", None) != torch.bool)):
            self.truncated |= not isinstance(result, str)  # type() without arguments returns a name.
        self.derived.update((id(output), output) for output in outputs)
        return result


def _floats(values: Sequence[Any]) -> Iterator[torch.Tensor]:
    """Yield the floating-point tensors in nested lists and tuples."""
    for value in values:
        if isinstance(value, (list, tuple)):
            yield from _floats(value)
        elif isinstance(value, torch.Tensor) and value.is_floating_point():
            yield value
