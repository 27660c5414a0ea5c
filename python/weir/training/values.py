"""A module's values as the flat vector that workers and parameter servers use."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Collection, Iterator
from typing import cast

import torch

from weir.training import copying, device

# In each step, the servers move a running average by this fraction of the distance that the replicas report.
AVERAGE_RATE = 0.1
_MAX_CACHED_VECTORS = 64
# For a smaller tensor, a hook costs more than a copy after the backward pass.
_MIN_COLLECTED_VALUES = 1 << 16


class Values:
    """The trainable parameters sorted by name, followed by running averages sorted by name.

    Frozen parameters that are not in the base count as running averages. All other buffers are not stored. They are reset to
    their constructor values before each gradient.
    """

    def __init__(self, module: torch.nn.Module, base: Collection[str] = ()) -> None:
        parameters = {name: parameter for name, parameter in module.named_parameters() if name not in base}
        persistent = module.state_dict()
        buffers = {name: buffer for name, buffer in module.named_buffers() if name in persistent and buffer.is_floating_point()}
        frozen = {name: parameter for name, parameter in parameters.items() if not parameter.requires_grad}
        averages = frozen | buffers
        self.trainable = {name: parameters[name] for name in sorted(parameters) if parameters[name].requires_grad}
        self.averages = {name: averages[name] for name in sorted(averages)}
        self.is_buffer = [name in buffers for name in self.averages]
        others = {name: buffer for name, buffer in module.named_buffers() if name not in buffers and name not in base}
        self.unstored = {name: (buffer, buffer.clone(), buffer._version) for name, buffer in others.items()}
        self.were_reset: set[str] = set()
        self._mirror: device.Mirror | None = None
        if device.current is not None:
            self._mirror = device.Mirror(sum(tensor.numel() for tensor in self.all().values()), device.current)
        self._views: dict[int, list[torch.Tensor]] = {}  # by address; the worker alternates between a few vectors
        self._places: list[torch.Tensor] | None = None  # see collecting
        self._has_hooks = False

    def all(self) -> dict[str, torch.Tensor]:
        return {**self.trainable, **self.averages}

    def split(self, vector: torch.Tensor) -> list[torch.Tensor]:
        """Split a vector into views with the shapes of the tensors."""
        if (views := self._views.get(vector.data_ptr())) is None:
            if len(self._views) == _MAX_CACHED_VECTORS:
                self._views.clear()
            tensors = list(self.all().values())
            views = [part.view(tensor.shape) for part, tensor in zip(vector.split([t.numel() for t in tensors]), tensors, strict=True)]
            self._views[vector.data_ptr()] = views  # The views keep the memory mapped, so its address cannot be reused.
        return views

    def forget_views(self) -> None:
        """Release the vectors that `split` has seen."""
        self.clear_gradients()
        self._views.clear()

    def load(self, vector: torch.Tensor) -> None:
        """Load a vector into the module."""
        if self._mirror is None:
            self._load_in_place(vector)
        else:  # Parameters keep their own storage, because some GPU kernels require aligned weights.
            self._mirror.upload(vector)
            with torch.no_grad():
                torch._foreach_copy_(list(self.all().values()), self.split(self._mirror.parameters))
        for name, (buffer, initial, version) in self.unstored.items():
            if buffer._version != version:
                with torch.no_grad():
                    buffer.copy_(initial)
                self.unstored[name] = (buffer, initial, buffer._version)
                self.were_reset.add(name)

    def _load_in_place(self, vector: torch.Tensor) -> None:
        """Make the parameters views of the vector, so that only the running averages are copied."""
        address = vector.data_ptr()
        for parameter in self.trainable.values():
            if parameter.data_ptr() != address:  # The vector has changed, or the module has reallocated the parameter.
                self._bind(vector)
                break
            address += 4 * parameter.numel()
        if self.averages:
            with torch.no_grad():
                torch._foreach_copy_(list(self.averages.values()), self.split(vector)[len(self.trainable) :])

    def _bind(self, vector: torch.Tensor) -> None:
        for parameter, part in zip(self.trainable.values(), self.split(vector), strict=False):
            if parameter.dtype is torch.float32:
                parameter.data = part
            else:
                parameter.data.copy_(part)

    def clear_gradients(self) -> None:
        for parameter in self.trainable.values():
            parameter.grad = None

    @contextlib.contextmanager
    def collecting(self, result: torch.Tensor) -> Iterator[None]:
        """Move each large gradient into the result as soon as a backward pass has produced it. Later passes add to it there.

        The gradient is then still in the CPU cache, and its memory can hold the next one.
        """
        if self._mirror is None and not self._has_hooks:
            self._has_hooks = True
            for index, parameter in enumerate(self.trainable.values()):
                if parameter.requires_grad and parameter.numel() >= _MIN_COLLECTED_VALUES and type(parameter) is torch.nn.Parameter:
                    parameter.register_post_accumulate_grad_hook(functools.partial(self._collect, index))
        self._places = self.split(result)
        try:
            yield
        finally:
            self._places = None

    def _collect(self, index: int, parameter: torch.Tensor) -> None:
        gradient = parameter.grad
        if self._places is None or gradient is None or gradient.requires_grad or not gradient.is_cpu:
            return
        if gradient.dtype is torch.float32 and gradient.layout is torch.strided:
            with copying.stopwatch:
                parameter.grad = self._places[index].copy_(gradient).detach()  # PyTorch skips a copy of memory onto itself.

    def absent(self) -> list[int]:
        """Return the positions of the parameters without a gradient."""
        return [i for i, parameter in enumerate(self.trainable.values()) if parameter.grad is None]

    def write_gradients(self, vector: torch.Tensor, result: torch.Tensor, records: int, written: Collection[int] = ()) -> None:
        """Write the gradients. For a running average, write the distance that the batch moved it from its value in the vector.

        The worker is already using the tensors at the positions in `written`, so they are left alone.
        """
        if self._mirror is None:
            with copying.stopwatch:
                self._write_gradients(vector, self.split(result), records, written)
            return
        mirrored = self.split(self._mirror.result)
        self._write_gradients(self._mirror.parameters, mirrored, records, written)
        if not written:
            self._mirror.download(result)
            return
        for index, (destination, source) in enumerate(zip(self.split(result), mirrored, strict=True)):
            if index not in written:
                destination.copy_(source)

    def _write_gradients(self, vector: torch.Tensor, result: list[torch.Tensor], records: int, written: Collection[int]) -> None:
        gradients = [parameter.grad for parameter in self.trainable.values()]
        learned = result[: len(gradients)]
        if written or any(gradient is None for gradient in gradients):
            for index, (destination, gradient) in enumerate(zip(learned, gradients, strict=True)):
                if index not in written:
                    if gradient is None:
                        destination.zero_()
                    else:
                        destination.copy_(gradient)
        else:
            torch._foreach_copy_(learned, cast("list[torch.Tensor]", gradients))
        if self.averages:
            before = self.split(vector)[len(gradients) :]
            for destination, initial, average, is_buffer in zip(
                result[len(gradients) :], before, self.averages.values(), self.is_buffer, strict=True
            ):
                if is_buffer:
                    torch.sub(initial, average.detach(), out=destination).mul_(records / AVERAGE_RATE)
                else:
                    destination.zero_()
