"""A module's base: the tensors that training never changes, stored once as a safetensors file."""

from __future__ import annotations

import json
import mmap
from collections.abc import Mapping

import torch

from weir import messages
from weir.training.errors import UserError

DATATYPES = {
    "BOOL": torch.bool, "U8": torch.uint8, "I8": torch.int8, "I16": torch.int16, "I32": torch.int32, "I64": torch.int64,
    "F8_E4M3": torch.float8_e4m3fn, "F8_E5M2": torch.float8_e5m2, "F16": torch.float16, "BF16": torch.bfloat16,
    "F32": torch.float32, "F64": torch.float64,
}  # fmt: skip
_NAMES = {datatype: name for name, datatype in DATATYPES.items()}
_ALIGNMENT = 64  # the alignment of PyTorch's allocator, which the fastest kernels expect


def frozen_tensors(module: torch.nn.Module) -> dict[str, torch.Tensor]:
    """Return the frozen parameters and the persistent integer buffers, such as quantized weights. Tied tensors appear once."""
    persistent = module.state_dict()
    found: dict[str, torch.Tensor] = {name: parameter for name, parameter in module.named_parameters() if not parameter.requires_grad}
    for name, buffer in module.named_buffers():
        if name in persistent and not buffer.is_floating_point() and not name.endswith("num_batches_tracked"):
            found[name] = buffer
    return {name: tensor for name, tensor in sorted(found.items()) if _is_plain(tensor)}


def _is_plain(tensor: torch.Tensor) -> bool:
    """Report whether a tensor is fully described by its type, shape and bytes."""
    return type(tensor) in (torch.Tensor, torch.nn.Parameter) and tensor.layout is torch.strided and tensor.dtype in _NAMES


def views(content: mmap.mmap | bytearray) -> dict[str, torch.Tensor]:
    """Return the tensors of a safetensors file without copying them. Unsigned 64-bit integers are returned as signed."""
    begin = 8 + int.from_bytes(content[:8], "little")
    found = {}
    for name, entry in json.loads(content[8:begin]).items():
        if name == "__metadata__":
            continue
        (first, end), datatype = entry["data_offsets"], DATATYPES[entry["dtype"].replace("U64", "I64")]
        if end == first:
            found[name] = torch.empty(entry["shape"], dtype=datatype)
            continue
        # A file from another tool may be misaligned. Slicing copies, which aligns the tensor.
        source, offset = (
            (bytearray(content[begin + first : begin + end]), 0) if (begin + first) % datatype.itemsize else (content, begin + first)
        )
        found[name] = torch.frombuffer(source, dtype=datatype, count=(end - first) // datatype.itemsize, offset=offset).view(entry["shape"])
    return found


def difference(stored: Mapping[str, torch.Tensor], tensors: Mapping[str, torch.Tensor]) -> str:
    """Describe the first frozen tensor whose name, type or shape differs from the stored ones, or return ""."""
    for name in sorted(stored.keys() | tensors.keys()):
        if name not in tensors:
            return f"{name} was removed or is no longer frozen"
        if name not in stored:
            return f"{name} was added or is now frozen"
        old, new = (f"{tensor.dtype} {list(tensor.shape)}" for tensor in (stored[name], tensors[name]))
        if old != new:
            return f"{name} changed from {old} to {new}"
    return ""


class Base:
    """Keeps a module's frozen tensors equal to those of a safetensors file in the memory that is shared with the worker."""

    def __init__(self, tensors: Mapping[str, torch.Tensor], descriptor: int, region: messages.BaseRegion) -> None:
        """Load the file in `region`. If the region is empty, first write the tensors there."""
        self.tensors = tensors
        self.size: int = region.get("bytes") or (_write(tensors, descriptor, region["offset"], region["capacity"]) if tensors else 0)
        self._stored: dict[str, torch.Tensor] = {}
        self._volatile: set[str] = set()  # tensors that the module modifies through .data, which keeps their _version
        self._versions: dict[str, int] = {}
        self.were_reset: set[str] = set()
        self._comparisons = 2  # Compare once after the check on the sample, and once after the first request.
        if not self.size:
            return
        # Copy-on-write mappings share the pages of the file, and a module that writes to a tensor cannot alter it.
        self._stored, working = (views(mmap.mmap(descriptor, self.size, mmap.MAP_PRIVATE, offset=region["offset"])) for _ in range(2))
        if problem := difference(self._stored, tensors):
            raise UserError(
                f"the frozen tensors differ from those that the model was trained with: {problem}; "
                "use the same arguments and the same revision of the pretrained model, or train a new model"
            )
        for name, tensor in tensors.items():
            if tensor.is_cpu and tensor.is_contiguous():
                tensor.data = working[name]
            else:
                tensor.data.copy_(working[name])
            self._versions[name] = tensor._version

    def is_modified(self) -> bool:
        """Report whether the module has written to a tensor since the last reset."""
        return any(not torch.equal(_bits(tensor), _bits(self._stored[name])) for name, tensor in self.tensors.items())

    def reset(self) -> None:
        """Undo the module's writes, on which a gradient must not depend."""
        if self._comparisons:
            self._comparisons -= 1
            self._volatile.update(
                name for name, tensor in self.tensors.items() if not torch.equal(_bits(tensor), _bits(self._stored[name]))
            )
        for name, tensor in self.tensors.items():
            if tensor._version != self._versions[name] or name in self._volatile:
                tensor.data.copy_(self._stored[name])
                self._versions[name] = tensor._version
                self.were_reset.add(name)


def _bits(tensor: torch.Tensor) -> torch.Tensor:
    """Return a tensor's bits, which unlike its values can be compared if some are NaN."""
    flat = tensor.detach().cpu().contiguous().reshape(-1)
    return flat.view({1: torch.uint8, 2: torch.int16, 4: torch.int32, 8: torch.int64}[flat.element_size()])


def _write(tensors: Mapping[str, torch.Tensor], descriptor: int, offset: int, capacity: int) -> int:
    """Write a safetensors file whose content depends only on the tensors, and return its size."""
    entries, end = {}, 0
    # The format has no padding, so the tensors that would misalign the following ones come last.
    for name, tensor in sorted(tensors.items(), key=lambda item: (item[1].nbytes % _ALIGNMENT != 0, -item[1].element_size(), item[0])):
        entries[name] = {"dtype": _NAMES[tensor.dtype], "shape": list(tensor.shape), "data_offsets": [end, end + tensor.nbytes]}
        end += tensor.nbytes
    header = json.dumps(entries, separators=(",", ":")).encode()
    header += b" " * (-(8 + len(header)) % _ALIGNMENT)
    size = 8 + len(header) + end
    if size > capacity:
        raise UserError(f"the frozen tensors take {size >> 20} MiB, but the limit is {capacity >> 20} MiB; train in a command step instead")
    content = mmap.mmap(descriptor, size, offset=offset)
    content[: 8 + len(header)] = len(header).to_bytes(8, "little") + header
    for name, view in views(content).items():
        view.copy_(tensors[name].detach())
    return size
