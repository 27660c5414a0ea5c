"""Copy a replica's tensors to and from its gang's flat parameter vector."""

from __future__ import annotations

import ctypes
import zlib
from collections.abc import Mapping
from typing import Any

import numpy as np
import torch

from weir.gang import AVERAGE_RATE, Gang, Tensor
from weir.replica import state
from weir.replica.notes import FLAGS

_memcmp = ctypes.CDLL(None).memcmp  # several times faster than torch.equal
_memcmp.argtypes = (ctypes.c_void_p, ctypes.c_void_p, ctypes.c_size_t)


class Vector:
    """The parameter vector: trained parameters, running averages, note flags and the encoded state, in that order."""

    def __init__(
        self,
        gang: Gang,
        trained: Mapping[str, torch.Tensor],
        averages: Mapping[str, state.Member],
        reserved: int,
        optimizer: Mapping[str, Any],
        steps: int,
    ) -> None:
        """Join the gang. `reserved` is the number of values that follow the tensors."""
        self._trained, self._averages = list(trained.values()), list(averages.values())
        tensors = [*trained.items(), *((name, member.tensor) for name, member in averages.items())]
        start = torch.cat(
            [*(tensor.detach().reshape(-1).float().cpu() for _, tensor in tensors), torch.zeros(reserved, dtype=torch.float32)]
        )
        shapes = [Tensor(name, tuple(tensor.shape)) for name, tensor in tensors]
        gang.join(shapes, start.numpy(), optimizer, steps, sum(shape.size for shape in shapes[len(trained) :]))
        self.values, self._gradient = gang.values, gang.gradient
        self._views: list[tuple[int, torch.Tensor, torch.Tensor]] = []  # each tensor's offset, values and gradient
        self._as_read: dict[int, torch.Tensor] = {}  # by offset, a copy of each parameter that is on a device
        first = 0
        for shape in shapes:
            values, gradient = (
                torch.from_numpy(flat[first : first + shape.size]).reshape(shape.shape) for flat in (gang.values, gang.gradient)
            )
            self._views.append((first, values, gradient))
            first += shape.size
        self.flags, self.flag_distances = gang.values[first:][:FLAGS], gang.gradient[first:][:FLAGS]
        self.state, self.state_first = gang.values[first + FLAGS :], first + FLAGS

    def read(self) -> None:
        """Set all tensors to the values of the current version."""
        for parameter, (first, values, _) in zip(self._trained, self._views, strict=False):
            parameter.copy_(values)
            if not parameter.is_cpu:
                self._as_read[first] = parameter.detach().clone()
        for member, (_, values, _) in zip(self._averages, self._views[len(self._trained) :], strict=True):
            if member.tensor is not None and member.tensor.shape == values.shape:
                member.tensor.copy_(values)

    def write_gradients(self, records: int) -> bool:
        """Write the gradients and the distances of the averages, summed over the records. Return False if a buffer was resized."""
        complete = True
        for parameter, (_, _, gradient) in zip(self._trained, self._views, strict=False):
            if parameter.grad is None:
                gradient.zero_()
            else:
                gradient.copy_(parameter.grad.to_dense())
        for member, (_, values, distance) in zip(self._averages, self._views[len(self._trained) :], strict=True):
            if member.tensor is not None and member.tensor.shape == values.shape:
                torch.sub(values, member.tensor.to(values), out=distance).div_(AVERAGE_RATE)
            else:
                distance.zero_()
                complete = False
        if records != 1:
            self._gradient *= np.float32(records)
        return complete

    def take_writes(self) -> tuple[list[dict[str, int]], int]:
        """Copy the script's writes to parameters since `read` into the values. Return the ranges and their checksum.

        Writes through .data do not change a tensor's _version, so the values are compared.
        """
        writes, checksum = [], 0
        for parameter, (first, values, _) in zip(self._trained, self._views, strict=False):
            if _is_copy(parameter, values) or _is_equal(parameter, self._as_read.get(first)):
                continue
            current = parameter.detach().cpu()
            expected = values.to(current.dtype)
            if not torch.equal(current, expected):
                # Unchanged elements keep their float32 precision.
                values.copy_(torch.where(current == expected, values, current.float()))
                writes.append({"first": first, "count": values.numel()})
                checksum = zlib.crc32(values.numpy().tobytes(), checksum)
        return writes, checksum


def _is_equal(tensor: torch.Tensor, other: torch.Tensor | None) -> bool:
    """Compare two tensors on their device, which spares a transfer to the host."""
    return other is not None and (tensor.device, tensor.dtype) == (other.device, other.dtype) and torch.equal(tensor.detach(), other)


def _is_copy(tensor: torch.Tensor, values: torch.Tensor) -> bool:
    """Report whether a tensor is a plain parameter in host memory with the same bytes as values."""
    plain = type(tensor) is torch.nn.Parameter and tensor.is_cpu and tensor.dtype is torch.float32 and tensor.is_contiguous()
    return plain and tensor.nbytes == values.nbytes and not _memcmp(tensor.data_ptr(), values.data_ptr(), values.nbytes)
