"""Find the origin of NaN and infinite values."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

import torch

from weir.training.forward import run_forward
from weir.training.processing import features_of


def find_origin(module: torch.nn.Module, values: Mapping[str, torch.Tensor], batches: Iterable[Sequence[torch.Tensor]]) -> str:
    """Describe where the first non-finite value appears in a module's forward passes over the inputs of some batches."""
    for name, tensor in values.items():
        if not _is_finite(tensor):
            return f"parameter {name} has values that are not finite; the learning rate may be too high"
    origins = (_origin_in_batch(module, inputs) for inputs in batches)
    return next(filter(None, origins), "the model's outputs are finite, but the loss is not")


def _origin_in_batch(module: torch.nn.Module, inputs: Sequence[torch.Tensor]) -> str:
    if not all(_is_finite(features_of(part)) for part in inputs):
        return "the input records have values that are not finite"
    found: list[str] = []
    names = {part: name for name, part in module.named_modules() if name}

    def check_output(part: torch.nn.Module, _inputs: object, output: object) -> None:
        if not found and isinstance(output, torch.Tensor) and not _is_finite(output):
            found.append(f"{names[part]} ({type(part).__name__}) is the first layer whose outputs are not finite")

    hooks = [part.register_forward_hook(check_output) for part in names]
    try:
        with torch.no_grad():
            outputs = run_forward(module, inputs[0], inputs[1:])
    finally:
        for hook in hooks:
            hook.remove()
    if found:
        return found[0]
    if _is_finite(outputs):
        return ""
    return "the outputs of all layers are finite, but the result of forward is not"


def _is_finite(tensor: torch.Tensor) -> bool:
    return bool(torch.isfinite(tensor).all())
