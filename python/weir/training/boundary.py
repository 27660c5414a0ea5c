"""The values that one stage of a pipeline passes to the next, and their encoding for another process."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import torch

from weir._task import messages
from weir.training import device
from weir.training.errors import UserError
from weir.training.memory import Memory

_ALIGNMENT = 16  # suits every data type


@dataclass
class Boundary:
    """Tensors, and a JSON value that describes them and whatever surrounds them."""

    structure: Any
    tensors: Sequence[torch.Tensor | None]
    spoiled_by: str = ""  # the first stage that has returned NaN for this micro-batch

    @staticmethod
    def of(value: Any, origin: str) -> Boundary:
        """Take apart what a stage has returned."""
        tensors: list[torch.Tensor] = []

        def describe(part: Any) -> Any:
            if isinstance(part, torch.Tensor) and part.layout is torch.strided:
                tensors.append(part)
                return ["tensor", len(tensors) - 1]
            if isinstance(part, Mapping) and all(isinstance(key, str) for key in part):
                return ["dict", {key: describe(item) for key, item in part.items()}]
            if isinstance(part, tuple | list):
                return ["tuple" if isinstance(part, tuple) else "list", [describe(item) for item in part]]
            if part is None or type(part) in (bool, int, float, str):
                return ["constant", part]
            raise UserError(
                f"{origin} returned a value of type {type(part).__name__}, which cannot be sent to the next stage; "
                "return only dense tensors, numbers, strings and None, in tuples, lists or dictionaries"
            )

        if not isinstance(value, torch.Tensor | tuple | Mapping):
            raise UserError(
                f"{origin} returned {type(value).__name__}; return a tensor, or a tuple or dictionary of arguments for the next"
            )
        return Boundary(describe(value), tensors)

    def value(self) -> Any:
        """Put the value together, with copies of the tensors."""

        def build(kind: str, content: Any) -> Any:
            if kind == "tensor":
                return canonical(self.tensors[content])
            if kind == "dict":
                return {key: build(*item) for key, item in content.items()}
            if kind == "constant":
                return content
            items = [build(*item) for item in content]
            return tuple(items) if kind == "tuple" else items

        return build(*self.structure)

    def has_nan(self) -> bool:
        """Report whether a tensor has a NaN. Infinities are normal in masks."""
        return any(tensor is not None and bool(tensor.isnan().any()) for tensor in self.tensors)

    def detached(self) -> Boundary:
        """Return the same tensors as the leaves of a new graph."""
        return Boundary(self.structure, [t if t is None else t.detach().requires_grad_(t.requires_grad) for t in self.tensors])

    def write(self, memory: Memory, offset: int) -> int:
        """Encode the boundary at an offset, and return its size. Equal boundaries give equal bytes."""
        kinds = [t if t is None else [str(t.dtype).removeprefix("torch."), list(t.shape), t.requires_grad] for t in self.tensors]
        header = json.dumps([self.structure, kinds, self.spoiled_by]).encode()
        header = len(header).to_bytes(8, "little") + header
        end = offset
        for part in [torch.frombuffer(bytearray(header), dtype=torch.uint8), *(t for t in self.tensors if t is not None)]:
            place = memory.tensor({"offset": end, "bytes": _padded(part.nbytes)}, torch.uint8)
            place[: part.nbytes].view(part.dtype).view(part.shape).copy_(part.detach())
            place[part.nbytes :] = 0
            end += len(place)
        return end - offset

    @staticmethod
    def read(memory: Memory, region: messages.Region) -> Boundary:
        """Decode what `write` has encoded. The tensors are valid until the region changes."""
        content = memory.tensor(region, torch.uint8)
        end = 8 + int(content[:8].view(torch.int64))
        structure, kinds, spoiled_by = json.loads(bytes(content[8:end].tolist()))
        tensors: list[torch.Tensor | None] = []
        for kind in kinds:
            if kind is None:
                tensors.append(None)
                continue
            datatype, shape, requires_grad = getattr(torch, kind[0]), torch.Size(kind[1]), kind[2]
            first = _padded(end)
            end = first + shape.numel() * datatype.itemsize
            tensors.append(device.put(content[first:end].view(datatype).view(shape)).detach().requires_grad_(requires_grad))
        return Boundary(structure, tensors, spoiled_by)


def canonical(tensor: torch.Tensor | None) -> torch.Tensor | None:
    """Copy a tensor. Kernels may round differently for other strides or another alignment, which must not depend on the sharding."""
    return None if tensor is None else tensor.clone(memory_format=torch.contiguous_format)


def _padded(size: int) -> int:
    return size + -size % _ALIGNMENT
