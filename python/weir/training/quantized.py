"""Find the plain tensors that make up a frozen parameter of a subclass, such as quantized weights and their scales.

A wrapper, as in torchao, has no storage and names its parts in `__tensor_flatten__`. A subclass with storage, as in bitsandbytes,
keeps the other parts in its attributes.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from typing import Any

import torch

_MAX_DEPTH = 3  # enough for the scales of the scales, which are in quant_state.state2.absmax


def is_subclass(tensor: torch.Tensor) -> bool:
    """Report whether a tensor has another class than PyTorch's own."""
    return type(tensor) not in (torch.Tensor, torch.nn.Parameter)


def format_of(parameter: torch.Tensor) -> str:
    """Name the way in which a parameter decodes its parts. NF4 and FP4 have parts of the same types and shapes."""
    return f"{type(parameter).__name__} {getattr(parameter, 'quant_type', '')}".strip()


def parts(name: str, tensor: torch.Tensor, layer: torch.nn.Module) -> Iterator[tuple[str, torch.Tensor]]:
    """Yield the tensors that hold the values of a layer's parameter, by name."""
    if flatten := getattr(tensor, "__tensor_flatten__", None):
        for key in flatten()[0]:
            yield from parts(f"{name}.{key}", getattr(tensor, key), layer)
        return
    yield name, tensor
    if is_subclass(tensor):
        state = getattr(layer, "state", None)  # The first call of an 8-bit layer of bitsandbytes moves the attributes there.
        for key, value in vars(tensor).items():
            yield from _tensors_in(f"{name}.{key}", getattr(state, key, None) if value is None else value, _MAX_DEPTH)


def _tensors_in(name: str, value: Any, depth: int) -> Iterator[tuple[str, torch.Tensor]]:
    if isinstance(value, torch.Tensor):
        if not value.requires_grad:
            yield name, value
    elif depth > 1 and not callable(value):  # A parameter may refer back to its layer.
        for key, item in _members(value).items():
            yield from _tensors_in(f"{name}.{key}", item, depth - 1)


def _members(value: Any) -> dict[Any, Any]:
    if isinstance(value, list | tuple):
        return dict(enumerate(value))
    return value if isinstance(value, dict) else getattr(value, "__dict__", {})


def keep_formats(module: torch.nn.Module) -> None:
    """Keep the 4-bit layers of bitsandbytes from repacking their weights and rounding their scales in an evaluation on some CPUs."""
    if "bitsandbytes" not in sys.modules:
        return
    for layer in module.modules():
        if "support_avx512bf16_for_cpu" in vars(layer):
            vars(layer)["support_avx512bf16_for_cpu"] = False
