"""The stages that a module names, and the tensors of each."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import torch

from weir.embedding import embeddings
from weir.training import device, processing, sizing
from weir.training.errors import UserError

METHOD = "pipeline_stages"
_ALIGNMENT = 64  # the alignment of PyTorch's allocator


def are_named_by(kind: type[torch.nn.Module]) -> bool:
    """Report whether a class can be trained as a pipeline."""
    return inspect.isroutine(getattr(kind, METHOD, None))


class Stage:
    """A part of a module that holds values only while it is bound to them."""

    def __init__(
        self,
        index: int,
        module: torch.nn.Module,
        whole: torch.nn.Module,
        tensors: dict[str, torch.Tensor],
        buffers: dict[str, torch.Tensor],
    ) -> None:
        self.index, self.module, self.tensors = index, module, tensors
        self._whole, self._wrappers = whole, set(module.modules()) - set(whole.modules())  # `train` and `eval` do not reach the wrappers.
        self.name = f"stage {index} ({type(module).__name__})"
        self.size = sum(tensor.numel() for tensor in tensors.values())
        self._constant = tensors | buffers

    def split(self, vector: torch.Tensor) -> list[torch.Tensor]:
        """Split the stage's part of a vector into views with the shapes of its tensors."""
        parts = vector.split([tensor.numel() for tensor in self.tensors.values()]) if self.tensors else ()
        return [part.view(tensor.shape) for part, tensor in zip(parts, self.tensors.values(), strict=True)]

    def bind(self, values: Iterable[torch.Tensor]) -> None:
        """Make the tensors views of the values where possible. Their alignment must not depend on the sharding, as in `canonical`."""
        for tensor, value in zip(self.tensors.values(), values, strict=True):
            must_copy = device.current is not None or value.data_ptr() % _ALIGNMENT != 0
            tensor.data = value.to(device.current or "cpu", tensor.dtype, copy=must_copy)

    def unbind(self) -> None:
        """Let go of the values."""
        for tensor in self.tensors.values():
            tensor.data, tensor.grad = sizing.placeholder(tensor, device.current), None

    @contextmanager
    def bound(self, values: Iterable[torch.Tensor]) -> Iterator[None]:
        """Hold values for the duration of a block."""
        self.bind(values)
        try:
            yield
        finally:
            self.unbind()

    def call(self, value: Any) -> Any:
        """Run the stage. It must keep no state, because its micro-batches are interleaved and may move to another process."""
        for wrapper in self._wrappers:
            wrapper.training = self._whole.training
        versions = [tensor._version for tensor in self._constant.values()]
        result = processing.forward(self.module, value)
        for (name, tensor), version in zip(self._constant.items(), versions, strict=True):
            if tensor._version != version:
                raise UserError(
                    f"{self.name} modifies {name}, which a pipeline does not support; modify a copy, "
                    "and use LayerNorm or GroupNorm instead of batch normalization with running statistics"
                )
        return result


def build(construct: Callable[[], torch.nn.Module]) -> tuple[torch.nn.Module, list[Stage]]:
    """Build a module without the values of its parameters, and return it with its stages, which are unbound."""
    try:
        with sizing.Budget(0):
            module = construct()
    except (RuntimeError, NotImplementedError) as error:
        if "meta" not in str(error).lower():
            raise
        raise UserError(
            "the constructor reads the values of a parameter, which no worker of a pipeline has; compute them in forward"
        ) from error
    if embeddings(module):
        raise UserError("a pipeline cannot use weir.Embedding, whose table is already sharded across the servers; use torch.nn.Embedding")
    for name, parameter in module.named_parameters():
        if torch.nn.parameter.is_lazy(parameter):
            raise UserError(f"{name} belongs to a lazy layer, which a pipeline does not support; give the layer its input size")
        if type(parameter) is not torch.nn.Parameter or parameter._backward_hooks or parameter._post_accumulate_grad_hooks:
            raise UserError(f"{name} has hooks or is a subclass of Parameter, which a pipeline does not support; use a plain parameter")
        torch.utils.swap_tensors(parameter, torch.nn.Parameter(sizing.placeholder(parameter, device.current), parameter.requires_grad))
    for buffer in module.buffers():
        if buffer.is_meta:  # It was computed from a parameter.
            torch.utils.swap_tensors(buffer, sizing.placeholder(buffer, None))
        buffer.data = device.put(buffer)
    stages = _divide(module)
    for stage in stages:
        stage.unbind()
    return module, stages


def _divide(module: torch.nn.Module) -> list[Stage]:
    """Assign each entry of the module's state to the one stage that contains it."""
    parts = getattr(module, METHOD)()
    parts = list(parts) if isinstance(parts, Iterable) else []
    if not parts or not all(isinstance(part, torch.nn.Module) and part is not module for part in parts):
        raise UserError(f"{METHOD} must return a list of submodules, or of modules that wrap them, in the order in which they run")
    buffers, persistent = dict(module.named_buffers()), module.state_dict(keep_vars=True)
    stored = dict(module.named_parameters()) | {name: buffer for name, buffer in buffers.items() if name in persistent}
    names = {id(tensor): name for name, tensor in (buffers | stored).items()}
    stages: list[Stage] = []
    owners: dict[str, Stage] = {}
    for index, part in enumerate(parts):
        if unknown := [name for name, parameter in part.named_parameters() if id(parameter) not in names]:
            raise UserError(f"stage {index} has the parameter {unknown[0]}, which the module lacks; create it in the constructor")
        own = sorted(names[id(tensor)] for tensor in [*part.parameters(), *part.buffers()] if id(tensor) in names)
        stage = Stage(index, part, module, {n: stored[n] for n in own if n in stored}, {n: buffers[n] for n in own if n in buffers})
        for name in stage.tensors:
            if owners.setdefault(name, stage) is not stage:
                raise UserError(
                    f"{name} is tied between {owners[name].name} and {stage.name}, which a pipeline does not support; give one of them "
                    "a copy in the constructor, as in head.weight = torch.nn.Parameter(embedding.weight.detach().clone())"
                )
        stages.append(stage)
    if missing := sorted(stored.keys() - owners.keys()):
        raise UserError(f"{missing[0]} belongs to no stage; add it to one of the modules that {METHOD} returns, or remove it")
    return stages
