"""Connect a replica's tensors to its gang's flat parameter vector."""

from __future__ import annotations

import ctypes
import itertools
import zlib
from collections.abc import Callable, Mapping
from typing import Any

import torch

from weir._task import messages
from weir._task.gang import AVERAGE_RATE, Gang, Tensor
from weir._task.optimizers import Values
from weir.replica import state
from weir.replica.binding import Binding, is_plain
from weir.replica.notes import FLAGS

_memcmp = ctypes.CDLL(None).memcmp  # several times faster than torch.equal
_memcmp.argtypes = (ctypes.c_void_p, ctypes.c_void_p, ctypes.c_size_t)


class Vector:
    """The parameter vector: trained parameters, running averages, note flags, the encoded state and the summed values, in that order."""

    def __init__(
        self,
        gang: Gang,
        trained: Mapping[str, torch.Tensor],
        averages: Mapping[str, state.Member],
        reserved: int,
        optimizer: Mapping[str, Any],
        steps: int,
        rewrite: Callable[[], None],
        summed: int = 0,
    ) -> None:
        """Join the gang. `reserved` values follow the tensors, and then `summed` ones. `rewrite` is as in `Gang`.

        Each step replaces a summed value with what one replica has put into `addends`.
        """
        self._trained, self._averages = list(trained.values()), list(averages.values())
        tensors = [*trained.items(), *((name, member.tensor) for name, member in averages.items())]
        shapes = [Tensor(name, tuple(tensor.shape)) for name, tensor in tensors]
        *self._firsts, end = itertools.accumulate((shape.size for shape in shapes), initial=0)

        def split(flat: Values) -> list[torch.Tensor]:
            return [torch.from_numpy(flat[first:][: s.size].reshape(s.shape)) for first, s in zip(self._firsts, shapes, strict=True)]

        self._writes = split(gang.allocate(end + reserved + summed))
        for start, (_, tensor) in zip(self._writes, tensors, strict=True):
            start.copy_(tensor.detach())
        gang.rewrite = rewrite
        gang.join(shapes, optimizer, steps, sum(shape.size for shape in shapes[len(trained) :]))
        self.values, self._may_have_written = gang.values, gang.may_have_written
        self._values, self._gradients = split(gang.values), split(gang.gradient)
        pairs = zip(self._trained, self._values, strict=False)
        # Whether the job is at its start and its initial values differ from this replica's.
        self.was_replaced = gang.version == 0 and any(not torch.equal(p.detach().cpu().float(), values) for p, values in pairs)
        self._binding = Binding(zip(self._trained, [] if gang.scratch is None else split(gang.scratch), strict=False))
        self._as_read: dict[int, torch.Tensor] = {}  # by position, a copy of each parameter that is on a device
        self._distances = gang.gradient[end:][:reserved]
        self.flags, self.flag_distances = gang.values[end:][:FLAGS], gang.gradient[end:][:FLAGS]
        self.state_first, self.sums_first = end + FLAGS, end + reserved
        self.state, self.new_state = gang.values[self.state_first : self.sums_first], gang.writes[self.state_first : self.sums_first]
        self.sums, self.addends = gang.values[self.sums_first :], gang.gradient[self.sums_first :]

    def read(self) -> None:
        """Set all tensors to the values of the current version."""
        self._binding.restore_released()
        for position, (parameter, values) in enumerate(zip(self._trained, self._values, strict=False)):
            if self._binding.holds(parameter):
                torch.autograd.graph.increment_version(parameter)
                continue
            parameter.copy_(values)
            if not parameter.is_cpu:
                self._as_read[position] = parameter.detach().clone()
        for member, values in zip(self._averages, self._values[len(self._trained) :], strict=True):
            if member.tensor is not None and member.tensor.shape == values.shape:
                member.tensor.copy_(values)

    def reset(self) -> None:
        """Like `read`, but also undo the script's writes to bound parameters, which only a new version would replace."""
        self.read()
        for parameter, values in zip(self._trained, self._values, strict=False):
            if self._binding.holds(parameter) and not _is_copy(parameter, values):
                parameter.copy_(values)

    def keep_aliases(self) -> None:
        """Prepare for the arrival of the next version, which must change no tensor but the parameters."""
        self._binding.keep_released()

    def write_gradients(self, records: int) -> bool:
        """Write the gradients and the distances of the averages, summed over the records. Return False if a buffer was resized."""
        complete, trained = True, len(self._trained)
        for parameter, gradient in zip(self._trained, self._gradients, strict=False):
            if parameter.grad is None:
                gradient.zero_()
            else:
                _copy_scaled(parameter.grad.detach().to_dense(), gradient, records)
        for member, values, distance in zip(self._averages, self._values[trained:], self._gradients[trained:], strict=True):
            if member.tensor is not None and member.tensor.shape == values.shape:
                torch.sub(values, member.tensor.to(values), out=distance).div_(AVERAGE_RATE).mul_(records)
            else:
                distance.zero_()
                complete = False
        self._distances[:] = 0  # The worker adds other replicas' gradients to this buffer.
        self.addends[:] = -0.0  # Adding -0 changes no value, not even the sign of a zero.
        return complete

    def take_writes(self) -> tuple[list[messages.Range], int]:
        """Pass the script's writes to parameters since `read` on to the gang. Return the ranges and their checksum.

        Writes through .data do not change a tensor's _version, so the values are compared.
        """
        writes, checksum = [], 0
        is_untouched = not self._may_have_written()
        for position, (parameter, values) in enumerate(zip(self._trained, self._values, strict=False)):
            if is_untouched and self._binding.holds(parameter):
                continue
            if _is_copy(parameter, values) or _is_equal(parameter, self._as_read.get(position)):
                continue
            current = parameter.detach().cpu()
            expected = values.to(current.dtype)
            if not torch.equal(current, expected):
                # Unchanged elements keep their float32 precision.
                written = self._writes[position].copy_(torch.where(current == expected, values, current.float()))
                writes.append(messages.Range(first=self._firsts[position], count=values.numel()))
                checksum = zlib.crc32(written.numpy().tobytes(), checksum)
        return writes, checksum


def _copy_scaled(source: torch.Tensor, target: torch.Tensor, factor: int) -> None:
    """Set a float32 tensor in host memory to a multiple of another tensor, in one pass of the CPU."""
    if factor == 1:
        target.copy_(source)
    elif source.is_cpu:
        torch.mul(source.float(), factor, out=target)
    else:
        target.copy_(source.float() * factor)


def _is_equal(tensor: torch.Tensor, other: torch.Tensor | None) -> bool:
    """Compare two tensors on their device, which spares a transfer to the host."""
    return other is not None and (tensor.device, tensor.dtype) == (other.device, other.dtype) and torch.equal(tensor.detach(), other)


def _is_copy(tensor: torch.Tensor, values: torch.Tensor) -> bool:
    """Report whether a tensor is a plain parameter in host memory with the same bytes as values."""
    return is_plain(tensor) and tensor.nbytes == values.nbytes and not _memcmp(tensor.data_ptr(), values.data_ptr(), values.nbytes)
