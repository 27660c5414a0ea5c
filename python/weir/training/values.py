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
        kept = module.state_dict()
        buffers = {name: buffer for name, buffer in module.named_buffers() if name in kept and buffer.is_floating_point()}
        frozen = {name: parameter for name, parameter in parameters.items() if not parameter.requires_grad}
        averages = frozen | buffers
        self.learning = {name: parameters[name] for name in sorted(parameters) if parameters[name].requires_grad}
        self.averages = {name: averages[name] for name in sorted(averages)}
        self.moving = [name in buffers for name in self.averages]
        self.others = [(buffer, buffer.clone(), buffer._version) for name, buffer in module.named_buffers() if name not in buffers]

    def all(self) -> dict[str, torch.Tensor]:
        return {**self.learning, **self.averages}

    def split(self, vector: torch.Tensor) -> list[torch.Tensor]:
        """Split a vector into views with the shapes of the tensors."""
        tensors = list(self.all().values())
        return [part.view(tensor.shape) for part, tensor in zip(vector.split([t.numel() for t in tensors]), tensors, strict=True)]

    def use(self, vector: torch.Tensor) -> None:
        """Load a vector into the module. Parameters become views of it, so nothing is copied."""
        address = vector.data_ptr()
        for parameter in self.learning.values():
            if parameter.data_ptr() != address:  # The vector has changed, or the module has reallocated the parameter.
                self._take(vector)
                break
            address += 4 * parameter.numel()
        if self.averages:
            with torch.no_grad():
                torch._foreach_copy_(list(self.averages.values()), self.split(vector)[len(self.learning) :])
        for place, (buffer, begun, version) in enumerate(self.others):
            if buffer._version != version:
                with torch.no_grad():
                    buffer.copy_(begun)
                self.others[place] = (buffer, begun, buffer._version)

    def _take(self, vector: torch.Tensor) -> None:
        for parameter, part in zip(self.learning.values(), self.split(vector), strict=False):
            if parameter.dtype is torch.float32:
                parameter.data = part
            else:
                parameter.data.copy_(part)

    def forget_gradients(self) -> None:
        for parameter in self.learning.values():
            parameter.grad = None

    def absent(self) -> list[int]:
        """Return the positions of the parameters without a gradient."""
        return [i for i, parameter in enumerate(self.learning.values()) if parameter.grad is None]

    def tell(self, vector: torch.Tensor, result: list[torch.Tensor], records: int) -> None:
        """Write the gradients. For a running average, write the distance that the batch moved it from its value in the vector."""
        gradients = [parameter.grad for parameter in self.learning.values()]
        learned = result[: len(gradients)]
        if any(gradient is None for gradient in gradients):
            for to, gradient in zip(learned, gradients, strict=True):
                to.zero_() if gradient is None else to.copy_(gradient)
        else:
            torch._foreach_copy_(learned, gradients)
        if self.averages:
            before = self.split(vector)[len(gradients) :]
            for to, begun, average, moves in zip(result[len(gradients) :], before, self.averages.values(), self.moving, strict=True):
                if moves:
                    torch.sub(begun, average.detach(), out=to).mul_(records / AVERAGE_RATE)
                else:
                    to.zero_()
