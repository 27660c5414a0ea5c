"""A module's base: the tensors that training never changes, stored once as a safetensors file."""

from __future__ import annotations

import json
import mmap
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import torch

from weir._task import messages
from weir.training import device, quantized
from weir.training.errors import UserError

DATATYPES = {
    "BOOL": torch.bool, "U8": torch.uint8, "I8": torch.int8, "I16": torch.int16, "I32": torch.int32, "I64": torch.int64,
    "F8_E4M3": torch.float8_e4m3fn, "F8_E5M2": torch.float8_e5m2, "F16": torch.float16, "BF16": torch.bfloat16,
    "F32": torch.float32, "F64": torch.float64,
}  # fmt: skip
_NAMES = {datatype: name for name, datatype in DATATYPES.items()}
_ALIGNMENT = 64  # the alignment of PyTorch's allocator, which the fastest kernels expect


class Frozen:
    """A module's frozen parameters and persistent integer buffers. Tied tensors appear once."""

    def __init__(self, module: torch.nn.Module, *, subclasses: bool) -> None:
        """Find the tensors. Parameters of subclasses, such as quantized weights, are left out unless `subclasses` is set."""
        persistent = module.state_dict()
        parameters = {name: parameter for name, parameter in module.named_parameters() if not parameter.requires_grad}
        found: dict[str, torch.Tensor] = dict(parameters)
        for name, buffer in module.named_buffers():
            if name in persistent and not buffer.is_floating_point() and not name.endswith("num_batches_tracked"):
                found[name] = buffer
        self.tensors: dict[str, torch.Tensor] = {}
        self.formats: dict[str, str] = {}  # of the parameters of subclasses; they are the metadata of the file
        self.aliases: list[tuple[torch.Tensor, torch.Tensor]] = []  # attributes that share the storage of their parameter
        for name, tensor in sorted(found.items()):
            if not quantized.is_subclass(tensor):
                if _is_storable(tensor):
                    self.tensors[name] = tensor
            elif subclasses and name in parameters:
                self._add_parts(name, tensor, module.get_submodule(name.rpartition(".")[0]))

    def _add_parts(self, name: str, parameter: torch.Tensor, layer: torch.nn.Module) -> None:
        parts = dict(quantized.parts(name, parameter, layer))
        if not all(map(_is_storable, parts.values())):
            return
        self.formats[name] = quantized.format_of(parameter)
        for key, part in parts.items():
            if name in parts and key != name and _place(part) == _place(parameter):
                self.aliases.append((part, parameter))
            else:
                self.tensors[key] = part

    def difference(self, content: mmap.mmap | bytearray) -> str:
        """Describe the first tensor whose name, format, type or shape differs from those in a file, or return ""."""
        for name, stored in formats(content).items():
            if self.formats.get(name, stored) != stored:
                return f"{name} changed from {stored} to {self.formats[name]}"
        return _difference(views(content), self.tensors)

    def require_match(self, content: mmap.mmap) -> None:
        """Refuse a file that has other tensors."""
        if problem := self.difference(content):
            raise UserError(
                f"the frozen tensors differ from those that the model was trained with: {problem}; "
                "use the same arguments and the same revision of the pretrained model, or train a new model"
            )

    def pieces(self, capacity: int, on_read: Callable[[torch.Tensor], None] = lambda _: None) -> Iterator[torch.Tensor]:
        """Yield a safetensors file that depends only on the tensors, at most `capacity` bytes at a time. No tensors make no file."""
        if not self.tensors:
            return
        # The format has no padding, so the tensors that would misalign the following ones come last.
        ordered = sorted(self.tensors.items(), key=lambda item: (item[1].nbytes % _ALIGNMENT != 0, -item[1].element_size(), item[0]))
        entries: dict[str, Any] = {"__metadata__": self.formats} if self.formats else {}
        end = 0
        for name, tensor in ordered:
            entries[name] = {"dtype": _NAMES[tensor.dtype], "shape": list(tensor.shape), "data_offsets": [end, end + tensor.nbytes]}
            end += tensor.nbytes
        header = json.dumps(entries, separators=(",", ":")).encode()
        header += b" " * (-(8 + len(header)) % _ALIGNMENT)
        yield from torch.frombuffer(bytearray(len(header).to_bytes(8, "little") + header), dtype=torch.uint8).split(capacity)
        for _, tensor in ordered:
            if tensor.nbytes:
                content = torch.empty(tensor.nbytes, dtype=torch.uint8, device="cpu")
                content.view(tensor.dtype).view(tensor.shape).copy_(tensor.detach())
                on_read(tensor)
                yield from content.split(capacity)


def _is_storable(tensor: torch.Tensor) -> bool:
    """Report whether a tensor has bytes of its own, in a type that safetensors knows."""
    is_wrapper = type(tensor).__torch_dispatch__ is not torch.Tensor.__torch_dispatch__
    return not is_wrapper and tensor.layout is torch.strided and tensor.dtype in _NAMES


def _place(tensor: torch.Tensor) -> tuple[object, ...]:
    return tensor.data_ptr(), tensor.dtype, tensor.shape, tensor.stride()


def formats(content: mmap.mmap | bytearray) -> dict[str, str]:
    """Return the `Frozen.formats` of a base. Without any, the model has its parameters of subclasses in the flat vector."""
    header = json.loads(content[8 : 8 + int.from_bytes(content[:8], "little")])
    return dict(header.get("__metadata__", {}))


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


def _difference(stored: Mapping[str, torch.Tensor], tensors: Mapping[str, torch.Tensor]) -> str:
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
    """Keeps a module's frozen tensors equal to those of a safetensors file, whose pages the processes of a node share."""

    def __init__(self, module: torch.nn.Module, descriptor: int, region: messages.BaseRegion | None) -> None:
        """Load the file in `region`, if the model has a base. `descriptor` is the memory that is shared with the worker."""
        self.tensors: dict[str, torch.Tensor] = {}
        self.names: set[str] = set()  # of the tensors, and of the parameters that they are parts of
        self._unshared: set[str] = set()
        self._stored: dict[str, torch.Tensor] = {}
        self._volatile: set[str] = set()  # tensors that the module modifies through .data, which keeps their _version
        self._versions: dict[str, int] = {}
        self.were_reset: set[str] = set()
        self._comparisons = 2  # Compare once after the check on the sample, and once after the first request.
        if region is None:
            return
        content = _map(descriptor, region)
        frozen = Frozen(module, subclasses=bool(formats(content)))
        frozen.require_match(content)
        self.tensors, self.names = frozen.tensors, {*frozen.tensors, *frozen.formats}
        self._stored, working = views(content), views(_map(descriptor, region))
        for name, tensor in self.tensors.items():
            if tensor.is_cpu and tensor.is_contiguous():
                tensor.data = working[name]
            else:
                tensor.data.copy_(working[name])
                self._unshared.add(name)
            self._versions[name] = tensor._version
        for alias, parameter in frozen.aliases:
            alias.data = parameter.data

    def unshared_bytes(self) -> int:
        """Return the host memory of the tensors that have other strides than in the file, or that `is_modified` has found."""
        return sum(self.tensors[name].nbytes for name in self._unshared if self.tensors[name].is_cpu)

    def is_modified(self) -> bool:
        """Report whether the module has written to a tensor since the last reset."""
        modified = self._modified()
        self._unshared |= modified
        return bool(modified)

    def _modified(self) -> set[str]:
        return {name for name, tensor in self.tensors.items() if not torch.equal(_bits(tensor), _bits(self._stored[name]))}

    def reset(self) -> None:
        """Undo the module's writes, on which a gradient must not depend."""
        if self._comparisons:
            self._comparisons -= 1
            self._volatile |= self._modified()
        for name, tensor in self.tensors.items():
            if tensor._version != self._versions[name] or name in self._volatile:
                tensor.data.copy_(self._stored[name])
                self._versions[name] = tensor._version
                self.were_reset.add(name)


class StagedBase:
    """The base of a pipeline, of which a process reads only the tensors of the stages that it runs."""

    def __init__(self, module: torch.nn.Module, descriptor: int, region: messages.BaseRegion) -> None:
        self._content = _map(descriptor, region)
        Frozen(module, subclasses=False).require_match(self._content)
        self.stored = views(self._content)
        self._loaded: dict[str, torch.Tensor] = {}

    def load(self, name: str) -> torch.Tensor:
        """Return a tensor on the device, where it stays until `evict`."""
        if name not in self._loaded:
            self._loaded[name] = device.put(self.stored[name])
        return self._loaded[name]

    def evict(self) -> None:
        """Remove the tensors from the device, and their pages from this process."""
        self._loaded.clear()
        self._content.madvise(mmap.MADV_DONTNEED)


def _bits(tensor: torch.Tensor) -> torch.Tensor:
    """Return a tensor's bits, which unlike its values can be compared if some are NaN."""
    flat = tensor.detach().cpu().contiguous().reshape(-1)
    return flat.view({1: torch.uint8, 2: torch.int16, 4: torch.int32, 8: torch.int64}[flat.element_size()])


def _map(descriptor: int, region: messages.BaseRegion) -> mmap.mmap:
    """Map a base copy-on-write, so that a module that writes to a tensor changes only its own pages."""
    if "path" not in region:
        return mmap.mmap(descriptor, region["bytes"], mmap.MAP_PRIVATE, offset=region["offset"])
    with Path(region["path"]).open("rb") as file:
        return mmap.mmap(file.fileno(), region["bytes"], mmap.MAP_PRIVATE)
