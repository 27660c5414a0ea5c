"""Find the script's models, and name their tensors as `state_dict` does, without running its hooks or collectives."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

import torch

# The child that each of PyTorch's wrappers stands for.
_WRAPPED = {
    "CheckpointWrapper": "_checkpoint_wrapped_module",
    "DataParallel": "module",
    "DistributedDataParallel": "module",
    "FullyShardedDataParallel": "_fsdp_wrapped_module",
    "OffloadWrapper": "_checkpoint_wrapped_module",
    "OptimizedModule": "_orig_mod",
}
_MAX_NAME_LENGTH = 100


class Piece(NamedTuple):
    """The rows that this rank has of a tensor with some shape. The tensor is the concatenation of its pieces, by number."""

    local: torch.Tensor
    shape: tuple[int, ...]
    number: int


def models(modules: Mapping[str, torch.nn.Module]) -> dict[str, torch.nn.Module]:
    """Return the modules that are not part of another, each by a file name that is derived from its path in the script."""
    children = {id(child) for module in modules.values() for child in module._modules.values()}
    outermost = {id(_unwrap(module)): module for module in modules.values() if id(module) not in children}
    found: dict[str, torch.nn.Module] = {}
    for path, module in modules.items():
        if (model := outermost.pop(id(_unwrap(module)), None)) is None:
            continue
        variable = path.split(".", 1)[-1]
        name = ".".join(re.findall(r"\w+", variable))[:_MAX_NAME_LENGTH]
        while name in found:
            name += "_"
        found[name] = model
    return found


def pieces(module: torch.nn.Module, prefix: str = "") -> Iterator[tuple[str, Piece | str]]:
    """Yield each key of a module's state_dict with its piece, or with the reason why it has none."""
    if type(module).__name__ == "FullyShardedDataParallel":
        yield prefix + "*", "flattened by FSDP1"
        return
    if (inner := _wrapped(module)) is not None:
        yield from pieces(inner, prefix)
        return
    for name, tensor in (*module._parameters.items(), *module._buffers.items()):
        if tensor is not None and name not in module._non_persistent_buffers_set:
            yield prefix + name, _piece(tensor)
    if type(module).get_extra_state is not torch.nn.Module.get_extra_state:
        yield prefix + "_extra_state", "not a plain tensor"
    for name, child in module._modules.items():
        if child is not None:
            yield from pieces(child, f"{prefix}{name}.")


def _piece(tensor: Any) -> Piece | str:
    local, number = tensor, 0
    if hasattr(tensor, "placements"):
        divided = [(axis, placement) for axis, placement in enumerate(tensor.placements) if not placement.is_replicate()]
        if len(divided) > 1 or any(type(placement).__name__ != "Shard" or placement.dim != 0 for _, placement in divided):
            return "not sharded by rows"
        local = tensor._local_tensor
        if divided:
            number = tensor.device_mesh.get_coordinate()[divided[0][0]]
    if type(local) not in (torch.Tensor, torch.nn.Parameter) or local.layout != torch.strided or local.is_quantized or local.is_nested:
        return "not a plain tensor"
    return Piece(local, tuple(tensor.shape), number)


def _wrapped(module: torch.nn.Module) -> torch.nn.Module | None:
    name = _WRAPPED.get(type(module).__name__)
    return module._modules.get(name) if name else None


def _unwrap(module: torch.nn.Module) -> torch.nn.Module:
    inner = _wrapped(module)
    return module if inner is None else _unwrap(inner)
