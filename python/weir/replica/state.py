"""The state of a loop besides the trained parameters: buffers, schedulers, hyperparameters and kept objects."""

from __future__ import annotations

import io
import pickle
import struct
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import torch

from weir import gpu
from weir._task.gang import SUMS_EDITION, has_edition
from weir._task.optimizers import Values
from weir.replica.pool import Pool

_MAX_EXACT_BYTES = 16 << 10  # size limit for a tensor that cannot be averaged, since it is sent with every step
_HEADER = struct.Struct("<II")  # length and CRC-32 of the pickle
_PLAIN = (int, float, str, tuple, torch.Tensor)  # types of the hyperparameters that are stored


@dataclass(frozen=True)
class Member:
    """A buffer or parameter of a module. It is looked up each time, since modules may replace their buffers."""

    owner: torch.nn.Module
    name: str

    @property
    def tensor(self) -> torch.Tensor:
        tensor: torch.Tensor = getattr(self.owner, self.name)
        return tensor

    @property
    def key(self) -> tuple[int, str]:
        return id(self.owner), self.name


def members(module: torch.nn.Module, parameters: bool) -> Iterator[Member]:
    """Yield the persistent buffers of a module without those of its children, and optionally its parameters."""
    for name, tensor in (module._buffers | module._parameters if parameters else module._buffers).items():
        if tensor is not None and name not in module._non_persistent_buffers_set:
            yield Member(module, name)


class State:
    """Collects and restores loop state. Float tensors are stored as running averages, and the rest is pickled by replica 0."""

    def __init__(
        self,
        trained: Mapping[str, torch.Tensor],
        modules: Sequence[torch.nn.Module],
        named: bool,
        kept: Mapping[str, Any],
        pooled: bool = False,
    ) -> None:
        """Track `modules`, which contain the trained parameters. `named` means that there is one, whose buffers keep their names.

        With `pooled`, copies of the model's tensors in kept objects are stored in `pool` instead of the pickle.
        """
        self._trained = list(trained.values())
        self._objects = {name: item for name, item in kept.items() if not isinstance(item, torch.nn.Module)}
        roots = [("" if named else None, module) for module in modules]
        roots += [(name, item) for name, item in kept.items() if isinstance(item, torch.nn.Module)]
        self._modules = list({id(part): part for _, root in roots for part in root.modules()}.values())
        self.averages: dict[str, Member] = {}
        self._exact: list[Member] = []
        seen = {id(tensor) for tensor in self._trained}
        self.members: list[Member] = []  # the stored ones
        for prefix, root in roots:
            for path, module in root.named_modules(prefix=prefix or ""):
                for member in members(module, parameters=bool(prefix)):
                    name = f"buffer{len(self.averages):04d}" if prefix is None else f"{path}.{member.name}".removeprefix(".")
                    if id(member.tensor) in seen or self._add(name, member):
                        seen.add(id(member.tensor))
                        self.members.append(member)
        self.averages = dict(sorted(self.averages.items()))
        self.pool = Pool([*self._trained, *(tensor for module in modules for tensor in (*module.parameters(), *module.buffers()))])
        if pooled:
            self.pool.reserve(lambda: dumps([item.state_dict() for item in self._objects.values()], self.pool))

    @property
    def has_objects(self) -> bool:
        """Whether there are schedulers or kept objects other than modules."""
        return bool(self._objects)

    def has_module(self, module: torch.nn.Module) -> bool:
        """Report whether the replicas share a part of a module."""
        shared = {id(item) for item in (*self._modules, *self._trained)}
        return any(id(item) in shared for item in (*module.modules(), *module.parameters()))

    def checksum_modules(self) -> int:
        """Return a checksum of the parameters of the kept modules."""
        return checksum(member.tensor for member in self.averages.values() if isinstance(member.tensor, torch.nn.Parameter))

    def _add(self, name: str, member: Member) -> bool:
        tensor = member.tensor
        if (
            torch.nn.parameter.is_lazy(tensor)
            or tensor.layout != torch.strided
            or tensor.is_meta
            or tensor.is_quantized
            or not tensor.numel()
        ):
            return False
        if tensor.is_floating_point() and tensor.element_size() in (2, 4) and tensor.isfinite().all():
            self.averages[name] = member
        elif tensor.numel() * tensor.element_size() <= _MAX_EXACT_BYTES:
            self._exact.append(member)
        else:
            return False
        return True

    def dump(
        self, groups: Sequence[Mapping[str, Any]], writes: int, checksums: Mapping[str, int] | None = None, scheduling: bool = False
    ) -> bytes:
        """Serialize the current state. `writes` is a checksum of the script's writes to parameters, and `checksums` has further ones.

        `scheduling` is the result of `LateScheduler.observe`.
        """
        shared = {
            "groups": [{key: value for key, value in group.items() if isinstance(value, _PLAIN)} for group in groups],
            "requires_grad": [tensor.requires_grad for tensor in self._trained],
            "training": [module.training for module in self._modules],
            "writes": writes,
        }
        state: dict[str, Any] = {
            "shared": dumps(shared),
            "has_grad": [tensor.grad is not None for tensor in self._trained],
            "exact": [member.tensor for member in self._exact],
            "objects": {name: item.state_dict() for name, item in self._objects.items()},
        }
        if checksums:
            state["checksums"] = checksums
        if scheduling:
            state["scheduling"] = True
        self.pool.clear()
        return dumps(state, self.pool if self.pool.size else None)

    def differing(self, state: Mapping[str, Any], floats: bool) -> set[str]:
        """Return the names of the objects whose state is not that of a loaded dump. `floats` includes float tensors."""
        stored = state["objects"]
        return {name for name, item in self._objects.items() if name in stored and not _same(item.state_dict(), stored[name], floats)}

    def adopt(self, state: Mapping[str, Any]) -> None:
        """Set exact buffers and kept objects to the state of replica 0, which is a loaded dump."""
        for member, tensor in zip(self._exact, state["exact"], strict=False):
            assign(member, tensor)
        for name, item in self._objects.items():
            if name in state["objects"]:
                item.load_state_dict(state["objects"][name])

    def restore(self, state: Mapping[str, Any], groups: Sequence[dict[str, Any]]) -> bool:
        """Restore the state as of replica 0's call of step. Return False if the dump lacks the state of some object."""
        self.adopt(state)
        shared = pickle.loads(state["shared"])
        for group, settings in zip(groups, shared["groups"], strict=False):
            group.update(settings)
        for tensor, requires_grad, has_grad in zip(self._trained, shared["requires_grad"], state["has_grad"], strict=True):
            tensor.requires_grad_(requires_grad)
            tensor.grad = torch.zeros_like(tensor) if has_grad else None  # zero_grad(set_to_none=False) keeps this distinction.
        if len(shared["training"]) == len(self._modules):
            for module, training in zip(self._modules, shared["training"], strict=True):
                module.training = training
        return bool(self._objects.keys() <= state["objects"].keys())


class PrivateState:
    """The objects whose state belongs to this replica. Every replica has a slot of the same size for them."""

    def __init__(self, objects: Sequence[Any]) -> None:
        self._objects = list(objects)
        self.dumped = self._first = self._dump()
        # The replicas must agree on the slot size, although their states differ in size.
        self.slot_size = 1 << (capacity(self._first) - 1).bit_length() if objects else 0
        self.modules = [part for item in objects if isinstance(item, torch.nn.Module) for part in item.modules()]

    def _dump(self) -> bytes:
        return dumps([item.state_dict() for item in self._objects])

    def update(self) -> None:
        """Set `dumped` to the current state."""
        if self._objects:
            self.dumped = self._dump()

    def restore(self, slot: Values | None) -> bool:
        """Restore the state from a slot, or the initial state without one. Return False if the slot is corrupt."""
        if not self._objects:
            return True
        if (dumped := self._first if slot is None else decode(slot)) is None:
            return False
        for item, state in zip(self._objects, pickle.loads(dumped), strict=True):
            item.load_state_dict(state)
        return True


def assign(member: Member, value: torch.Tensor) -> None:
    """Set a member in place, or replace it if its shape differs."""
    if member.tensor.shape == value.shape:
        member.tensor.copy_(value)
    else:
        setattr(member.owner, member.name, value.to(member.tensor, copy=True))


def _same(one: Any, other: Any, floats: bool) -> bool:
    """Compare two states. Their pickles would also differ in the order of sets and dictionaries."""
    if isinstance(one, Mapping) and isinstance(other, Mapping):
        return one.keys() == other.keys() and all(_same(one[key], other[key], floats) for key in one)
    if isinstance(one, list | tuple) and isinstance(other, list | tuple):
        return len(one) == len(other) and all(_same(a, b, floats) for a, b in zip(one, other, strict=True))
    if isinstance(one, set | frozenset):
        return bool(one == other)
    if isinstance(one, torch.Tensor) and one.is_floating_point() and not floats:
        return True
    return dumps(one) == dumps(other)


def checksum(tensors: Iterable[torch.Tensor]) -> int:
    """Return a checksum of the values of some tensors."""
    result = 0
    for tensor in tensors:
        result = zlib.crc32(tensor.detach().to_dense().cpu().contiguous().reshape(-1).view(torch.uint8).numpy().data, result)
    return result


def bytes_of(tensor: torch.Tensor) -> bytes:
    return bytes(tensor.detach().cpu().contiguous().reshape(-1).view(torch.uint8).numpy())


def _tensor(content: bytes, dtype: torch.dtype, shape: tuple[int, ...]) -> torch.Tensor:
    return torch.frombuffer(bytearray(content), dtype=dtype).reshape(shape) if content else torch.empty(shape, dtype=dtype)


def _on_gpu(tensor: torch.Tensor) -> torch.Tensor:
    """Move an unpickled tensor to the GPU of this replica, whose index may differ from that of the replica that pickled it."""
    return tensor.to(gpu.assigned() or "cpu")


@dataclass(frozen=True)
class _Call:
    """Is unpickled as the result of a function."""

    function: Callable[..., torch.Tensor]
    arguments: tuple[Any, ...]

    def __reduce__(self) -> tuple[Any, ...]:
        return self.function, self.arguments


class _Pickler(pickle.Pickler):
    pool: Pool | None = None

    def reducer_override(self, item: Any) -> Any:
        if not isinstance(item, torch.Tensor):
            return NotImplemented
        if item.is_cuda and has_edition(SUMS_EDITION):  # The size of the pickle determines the layout of the parameter vector.
            return _on_gpu, (_Call(*self._reduce_to_cpu(item)),)
        return self._reduce_to_cpu(item)

    def _reduce_to_cpu(self, item: torch.Tensor) -> tuple[Any, ...]:
        if self.pool and (reference := self.pool.add(item)):
            return reference
        return _tensor, (bytes_of(item), item.dtype, tuple(item.shape))  # PyTorch's own pickle contains a memory address.


def dumps(item: Any, pool: Pool | None = None) -> bytes:
    """Pickle deterministically, because partitions may receive parts of one pickle from two different processes."""
    file = io.BytesIO()
    pickler = _Pickler(file, protocol=4)
    pickler.fast = True  # The memo would record which objects are identical.
    pickler.pool = pool
    pickler.dump(item)
    return file.getvalue()


def capacity(dumped: bytes) -> int:
    """Return the number of float32 values to reserve, which lets the state grow to twice its size plus 2 KiB."""
    unit = 4096
    return -(-(len(dumped) + 1024 + _HEADER.size) // unit) * unit


def encode(dumped: bytes, values: Values) -> int:
    """Store a dump in float32 values, two bytes in each, and return the number of values."""
    content = _HEADER.pack(len(dumped), zlib.crc32(dumped)) + dumped + bytes(len(dumped) % 2)
    if len(content) > 2 * values.size:
        raise RuntimeError(
            f"opt.keep: the saved state grew to {len(dumped)} bytes, but only {2 * values.size} are reserved; "
            "keep only objects whose state_dict has a constant size"
        )
    values[: len(content) // 2] = np.frombuffer(content, "<u2")
    return len(content) // 2


def decode(values: Values) -> bytes | None:
    """Return the dump that `encode` stored, or None if it is corrupt."""
    head = _HEADER.size // 2
    length, checksum = _HEADER.unpack(values[:head].astype("<u2").tobytes())
    dumped = values[head : head + (length + 1) // 2].astype("<u2").tobytes()[:length]
    return dumped if length and zlib.crc32(dumped) == checksum else None
