"""Let a script's parameters use the memory of the current version, instead of a copy of it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from pathlib import Path

import torch

_ALIGNMENT = 64  # the alignment of PyTorch's allocations; other alignments change the summation order of some kernels


class Binding:
    """Parameters that are views of a copy-on-write window on the current version.

    A parameter is bound only if the script cannot tell the difference. The others keep their own memory.
    """

    def __init__(self, pairs: Iterable[tuple[torch.Tensor, torch.Tensor]]) -> None:
        """Bind parameters to their views. Each view must have a storage of its own."""
        files = _private_files()
        self._views = {parameter: view for parameter, view in pairs if view.data_ptr() % _ALIGNMENT == 0 and _may_move(parameter, files)}
        for parameter, view in self._views.items():
            parameter.data = view
        self._kept: list[tuple[torch.Tensor, torch.Tensor]] = []

    def holds(self, parameter: torch.Tensor) -> bool:
        """Report whether a parameter shows the current version without a copy. Assigning to its `data` ends that."""
        view = self._views.get(parameter)
        return view is not None and parameter.is_set_to(view) and parameter.dtype is torch.float32

    def keep_released(self) -> None:
        """Before the next version arrives, save the memory that a parameter has left, if the script still refers to it."""
        self._kept = [(view, view.clone()) for parameter, view in self._views.items() if not self.holds(parameter) and _has_alias(view)]

    def restore_released(self) -> None:
        """Undo what the new version has done to that memory."""
        while self._kept:
            view, values = self._kept.pop()
            view.copy_(values)


def is_plain(tensor: torch.Tensor) -> bool:
    """Report whether a tensor is an ordinary float32 parameter in host memory."""
    return type(tensor) is torch.nn.Parameter and tensor.is_cpu and tensor.dtype is torch.float32 and tensor.is_contiguous()


def _may_move(parameter: torch.Tensor, files: list[range]) -> bool:
    """Report whether nothing else refers to a parameter's memory.

    Memory that PyTorch has not allocated may belong to a NumPy array, unless it is a private mapping of a file, as from safetensors.
    """
    if not is_plain(parameter) or parameter.numel() == 0 or parameter.is_shared() or _has_alias(parameter):
        return False
    return parameter.untyped_storage().resizable() or any(parameter.data_ptr() in file for file in files)


def _has_alias(tensor: torch.Tensor) -> bool:
    """Report whether another tensor may use the same storage."""
    count, storage = getattr(torch._C, "_storage_Use_Count", None), tensor.untyped_storage()
    return count is None or count(storage._cdata) > 2  # The tensor and the storage's Python object are two of the uses.


def _private_files() -> list[range]:
    """Return the addresses at which files are mapped privately, if the system lists them."""
    ranges = []
    with contextlib.suppress(OSError), Path("/proc/self/maps").open("rb") as maps:
        for addresses, permissions, _, _, inode, *_ in map(bytes.split, maps):
            if permissions.endswith(b"p") and inode != b"0":
                ranges.append(range(*(int(address, 16) for address in addresses.split(b"-"))))
    return ranges
