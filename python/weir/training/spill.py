"""Compute the initial values of a module that does not fit in memory."""

from __future__ import annotations

import mmap
import tempfile
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch
from torch.overrides import TorchFunctionMode

from weir.training.errors import UserError
from weir.training.sizing import loading_in_turn, trim_heap

_MIN_SPILLED_BYTES = 1 << 16
_MAPPING_BYTES = 1 << 30  # Tensors share mappings, because each holds a file descriptor.


class Spill(TorchFunctionMode):
    """Runs a constructor with the parameters in a temporary file, so that they get their usual values."""

    def __init__(self) -> None:
        super().__init__()
        self._places: dict[int, tuple[mmap.mmap, int, int]] = {}  # the mapping, offset and size of each tensor, by address
        self._mapping: mmap.mmap | None = None  # maps the file from offset _first; the file is in use up to _end
        self._first = self._end = 0

    def build(self, build: Callable[[], torch.nn.Module]) -> dict[str, torch.Tensor]:
        """Return the state of the module that a function builds."""
        with (
            tempfile.TemporaryFile() as self._file,
            torch.nn.modules.module.register_module_parameter_registration_hook(self._register),
            loading_in_turn(),
            self,
        ):
            module = build()
        return {name: tensor.detach() for name, tensor in [*module.named_parameters(), *module.named_buffers()]}

    def evict(self, tensor: torch.Tensor) -> None:
        """Remove the pages of a tensor from this process. The file keeps its values."""
        if tensor.layout is torch.strided and (place := self._places.get(tensor.untyped_storage().data_ptr())):
            place[0].madvise(mmap.MADV_DONTNEED, *place[1:])

    def __torch_function__(
        self, function: Callable[..., Any], _types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        result = function(*args, **(kwargs or {}))
        if function is torch.Tensor.clone and args[0].data_ptr() in self._places and not result.requires_grad:
            result = self._move(result)  # copy.deepcopy does not register the parameters that it creates.
        if function.__name__ != "__get__":
            for operand in [*args, *(kwargs or {}).values()]:
                if type(operand) in (torch.Tensor, torch.nn.Parameter):
                    self.evict(operand)
        return result

    def _register(self, _owner: torch.nn.Module, _name: str, parameter: torch.nn.Parameter) -> None:
        is_plain = type(parameter) is torch.nn.Parameter and parameter.is_cpu and parameter.layout is torch.strided
        if is_plain and parameter.nbytes >= _MIN_SPILLED_BYTES and parameter.untyped_storage().data_ptr() not in self._places:
            parameter.data = self._move(parameter.data)
            trim_heap()

    def _move(self, tensor: torch.Tensor) -> torch.Tensor:
        size = tensor.nbytes + -tensor.nbytes % mmap.ALLOCATIONGRANULARITY
        try:
            mapping, offset = self._allocate(size)
        except OSError as error:
            raise UserError(
                f"cannot write the initial parameters to {tempfile.gettempdir()}: {error.strerror}; "
                "set TMPDIR for the agent to a directory with space for the whole model"
            ) from None
        moved = torch.frombuffer(mapping, dtype=tensor.dtype, count=tensor.numel(), offset=offset).view(tensor.shape).copy_(tensor)
        self._places[moved.data_ptr()] = mapping, offset, size
        self.evict(moved)
        return moved

    def _allocate(self, size: int) -> tuple[mmap.mmap, int]:
        self._file.seek(self._end)
        self._file.write(mmap.mmap(-1, size, mmap.MAP_PRIVATE))  # On a full disk, a write through the mapping would kill the process.
        self._file.flush()
        if self._mapping is None or self._end + size > self._first + len(self._mapping):
            self._first, length = self._end, max(size, _MAPPING_BYTES)
            self._file.truncate(self._first + length)
            self._mapping = mmap.mmap(self._file.fileno(), length, offset=self._first)
        self._end += size
        return self._mapping, self._end - size - self._first
