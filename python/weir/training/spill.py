"""Compute the initial values of a module that does not fit in memory."""

from __future__ import annotations

import mmap
import os
import tempfile
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch
from torch.overrides import TorchFunctionMode

from weir.training.errors import UserError
from weir.training.sizing import trim_heap

_MIN_SPILLED_BYTES = 1 << 16  # Each spilled tensor needs a mapping of its own.


class Spill(TorchFunctionMode):
    """Runs a constructor with the parameters in a temporary file, so that they get their usual values."""

    def __init__(self) -> None:
        super().__init__()
        self._mappings: dict[int, mmap.mmap] = {}  # by address
        self._end = 0

    def build(self, build: Callable[[], torch.nn.Module]) -> dict[str, torch.Tensor]:
        """Return the state of the module that a function builds."""
        with tempfile.TemporaryFile() as self._file, torch.nn.modules.module.register_module_parameter_registration_hook(self._register), self:
            module = build()
        return {name: tensor.detach() for name, tensor in [*module.named_parameters(), *module.named_buffers()]}

    def evict(self, tensor: torch.Tensor) -> None:
        """Remove the pages of a tensor from this process. The file keeps its values."""
        if tensor.layout is torch.strided and (mapping := self._mappings.get(tensor.untyped_storage().data_ptr())):
            mapping.madvise(mmap.MADV_DONTNEED)

    def __torch_function__(
        self, function: Callable[..., Any], _types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        result = function(*args, **(kwargs or {}))
        if function is torch.Tensor.clone and args[0].data_ptr() in self._mappings and not result.requires_grad:
            result = self._move(result)  # copy.deepcopy does not register the parameters that it creates.
        if function.__name__ != "__get__":
            for operand in [*args, *(kwargs or {}).values()]:
                if type(operand) in (torch.Tensor, torch.nn.Parameter):
                    self.evict(operand)
        return result

    def _register(self, _owner: torch.nn.Module, _name: str, parameter: torch.nn.Parameter) -> None:
        is_plain = type(parameter) is torch.nn.Parameter and parameter.is_cpu and parameter.layout is torch.strided
        if is_plain and parameter.nbytes >= _MIN_SPILLED_BYTES and parameter.untyped_storage().data_ptr() not in self._mappings:
            parameter.data = self._move(parameter.data)
            trim_heap()

    def _move(self, tensor: torch.Tensor) -> torch.Tensor:
        try:  # A write to a mapping of a full disk would kill the process.
            self._file.seek(self._end)
            self._file.write(memoryview(mmap.mmap(-1, tensor.nbytes, mmap.MAP_PRIVATE)))
            self._file.flush()
        except OSError as error:
            raise UserError(
                f"cannot write the initial parameters to {tempfile.gettempdir()}: {os.strerror(error.errno or 0)}; "
                "set TMPDIR for the agent to a directory with space for the whole model"
            ) from None
        mapping = mmap.mmap(self._file.fileno(), tensor.nbytes, offset=self._end)
        self._end += tensor.nbytes + -tensor.nbytes % mmap.ALLOCATIONGRANULARITY
        moved = torch.frombuffer(mapping, dtype=tensor.dtype).view(tensor.shape).copy_(tensor)
        self._mappings[moved.data_ptr()] = mapping
        self.evict(moved)
        return moved
