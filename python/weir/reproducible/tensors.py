"""Take a tensor apart into plain tensors, and put saved ones back. It may be sharded, quantized or of a library's class."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from typing import Any

import torch

from weir.reproducible import fingerprint

Composition = list[tuple[tuple[str, ...], torch.dtype]]  # for each plain part: the attributes that lead to it, and its type


def parts_of(tensor: torch.Tensor) -> list[torch.Tensor]:
    return list(fingerprint.dense_parts(tensor))


def composition_of(tensor: torch.Tensor) -> Composition:
    """Describe the result of `parts_of`. Training may change it, as when a layer casts its bias or caches a scale."""
    return [(path, part.dtype) for path, leaf in _leaves(tensor, ()) for part in fingerprint.dense_parts(leaf)]


def kind_of(tensor: torch.Tensor) -> str:
    """Name the classes and the layout of a tensor. The result is empty for a plain one."""
    if hasattr(tensor, "__tensor_flatten__"):
        inner = dict.fromkeys(filter(None, (kind_of(each) for _, each in _inner(tensor))))
        return " of ".join([type(tensor).__name__, *inner])
    if tensor.is_quantized or tensor.is_nested or tensor.layout != torch.strided:
        return "quantized" if tensor.is_quantized else "nested" if tensor.is_nested else str(tensor.layout)
    return "" if type(tensor) in (torch.Tensor, torch.nn.Parameter) else type(tensor).__name__


def is_assignable(tensor: torch.Tensor) -> bool:
    """Report whether a tensor has parts, and they are its own memory."""
    first, second = parts_of(tensor), parts_of(tensor)
    return bool(first) and all(a.numel() == 0 or a.data_ptr() == b.data_ptr() != 0 for a, b in zip(first, second, strict=True))


def assign(tensor: Any, values: list[torch.Tensor], composition: Composition | None = None) -> None:
    """Copy loaded parts into a tensor, and turn them into views of it, as they were when they were saved.

    Args:
        tensor: The target.
        values: The result of `parts_of`.
        composition: That of the saved tensor, if training has changed it.
    """
    if torch.nn.parameter.is_lazy(tensor) and values:
        tensor.materialize(values[0].shape)
    if composition is not None:
        _recompose(tensor, values, composition)
    for target, value in zip(parts_of(tensor), values, strict=True):
        if not torch.equal(fingerprint.bytes_of(target), fingerprint.bytes_of(value.to(target.device))):  # A constant may be read-only.
            with torch.inference_mode():
                target.copy_(value)
        if value.device == target.device and not target.is_inference():
            value.data = target


def _recompose(tensor: torch.Tensor, values: list[torch.Tensor], composition: Composition) -> None:
    present = composition_of(tensor)
    for (path, dtype), value in zip(composition, values, strict=True):
        if (path, dtype) in present:
            continue
        if path:
            setattr(functools.reduce(getattr, path[:-1], tensor), path[-1], value.detach())
        else:
            tensor.data = value


def _inner(tensor: Any) -> Iterator[tuple[str, torch.Tensor]]:
    members = ((name, getattr(tensor, name)) for name in tensor.__tensor_flatten__()[0])
    return ((name, member) for name, member in members if isinstance(member, torch.Tensor))


def _leaves(tensor: torch.Tensor, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], torch.Tensor]]:
    if not hasattr(tensor, "__tensor_flatten__"):
        yield path, tensor
        return
    for name, inner in _inner(tensor):
        yield from _leaves(inner, (*path, name))
