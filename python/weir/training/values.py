"""A module's values as the flat vector that workers and parameter servers use."""

from __future__ import annotations

import torch

# In each step, the servers move a running average by this fraction of the distance that the replicas report.
AVERAGE_RATE = 0.1


class Values:
    """The trainable parameters sorted by name, followed by running averages and frozen parameters sorted by name.

    All other buffers are not stored. They are reset to their constructor values before each gradient.
    """

    def __init__(self, module: torch.nn.Module) -> None:
        parameters = dict(module.named_parameters())
        persistent = module.state_dict()
        buffers = {name: buffer for name, buffer in module.named_buffers() if name in persistent and buffer.is_floating_point()}
        frozen = {name: parameter for name, parameter in parameters.items() if not parameter.requires_grad}
        averages = frozen | buffers
        self.trainable = {name: parameters[name] for name in sorted(parameters) if parameters[name].requires_grad}
        self.averages = {name: averages[name] for name in sorted(averages)}
        self.is_buffer = [name in buffers for name in self.averages]
        self.unstored = [(buffer, buffer.clone(), buffer._version) for name, buffer in module.named_buffers() if name not in buffers]

    def all(self) -> dict[str, torch.Tensor]:
        return {**self.trainable, **self.averages}

    def split(self, vector: torch.Tensor) -> list[torch.Tensor]:
        """Split a vector into views with the shapes of the tensors."""
        tensors = list(self.all().values())
        return [part.view(tensor.shape) for part, tensor in zip(vector.split([t.numel() for t in tensors]), tensors, strict=True)]

    def load(self, vector: torch.Tensor) -> None:
        """Load a vector into the module. Parameters become views of it, so nothing is copied."""
        address = vector.data_ptr()
        for parameter in self.trainable.values():
            if parameter.data_ptr() != address:  # The vector has changed, or the module has reallocated the parameter.
                self._bind(vector)
                break
            address += 4 * parameter.numel()
        if self.averages:
            with torch.no_grad():
                torch._foreach_copy_(list(self.averages.values()), self.split(vector)[len(self.trainable) :])
        for index, (buffer, initial, version) in enumerate(self.unstored):
            if buffer._version != version:
                with torch.no_grad():
                    buffer.copy_(initial)
                self.unstored[index] = (buffer, initial, buffer._version)

    def _bind(self, vector: torch.Tensor) -> None:
        for parameter, part in zip(self.trainable.values(), self.split(vector), strict=False):
            if parameter.dtype is torch.float32:
                parameter.data = part
            else:
                parameter.data.copy_(part)

    def clear_gradients(self) -> None:
        for parameter in self.trainable.values():
            parameter.grad = None

    def absent(self) -> list[int]:
        """Return the positions of the parameters without a gradient."""
        return [i for i, parameter in enumerate(self.trainable.values()) if parameter.grad is None]

    def write_gradients(self, vector: torch.Tensor, result: list[torch.Tensor], records: int) -> None:
        """Write the gradients. For a running average, write the distance that the batch moved it from its value in the vector."""
        gradients = [parameter.grad for parameter in self.trainable.values()]
        learned = result[: len(gradients)]
        if any(gradient is None for gradient in gradients):
            for destination, gradient in zip(learned, gradients, strict=True):
                destination.zero_() if gradient is None else destination.copy_(gradient)
        else:
            torch._foreach_copy_(learned, gradients)
        if self.averages:
            before = self.split(vector)[len(gradients) :]
            for destination, initial, average, is_buffer in zip(
                result[len(gradients) :], before, self.averages.values(), self.is_buffer, strict=True
            ):
                if is_buffer:
                    torch.sub(initial, average.detach(), out=destination).mul_(records / AVERAGE_RATE)
                else:
                    destination.zero_()
