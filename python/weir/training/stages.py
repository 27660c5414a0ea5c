"""The stages that a module names, and the tensors of each."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any

import torch

from weir.embedding import embeddings
from weir.training import device, processing, sizing
from weir.training.base import StagedBase
from weir.training.errors import UserError

METHOD = "pipeline_stages"
_ALIGNMENT = 64  # the alignment of PyTorch's allocator


def are_named_by(kind: type[torch.nn.Module]) -> bool:
    """Report whether a class can be trained as a pipeline."""
    return inspect.isroutine(getattr(kind, METHOD, None))


class Stage:
    """A part of a module that holds values only while it is bound to them."""

    def __init__(self, index: int, module: torch.nn.Module, whole: torch.nn.Module, constant: dict[str, torch.Tensor]) -> None:
        """`constant` has all parameters and buffers of the stage, which a call must not modify."""
        self.index, self.module = index, module
        self.name = f"stage {index} ({type(module).__name__})"
        self.tensors: dict[str, torch.Tensor] = {}  # its part of the flat vector
        self.borrowed: dict[str, torch.Tensor] = {}  # tied tensors in the parts of earlier stages, in the order of the vector
        self.frozen: dict[str, torch.Tensor] = {}  # its tensors in the base
        self._base: StagedBase | None = None
        self._whole, self._wrappers = whole, set(module.modules()) - set(whole.modules())  # `train` and `eval` do not reach the wrappers.
        self._constant = constant

    @property
    def size(self) -> int:
        """The length of the stage's part of the flat vector."""
        return sum(tensor.numel() for tensor in self.tensors.values())

    @property
    def used(self) -> dict[str, torch.Tensor]:
        """The tensors whose values `bind` takes."""
        return self.tensors | self.borrowed

    def use_base(self, base: StagedBase) -> None:
        """Take the tensors that a base has out of the flat vector."""
        self._base = base
        for group in self.tensors, self.borrowed:
            self.frozen |= {name: group.pop(name) for name in list(group) if name in base.stored}

    def split(self, vector: torch.Tensor) -> list[torch.Tensor]:
        """Split the stage's part of a vector into views with the shapes of its tensors."""
        parts = vector.split([tensor.numel() for tensor in self.tensors.values()]) if self.tensors else ()
        return [part.view(tensor.shape) for part, tensor in zip(parts, self.tensors.values(), strict=True)]

    def bind(self, values: Iterable[torch.Tensor]) -> None:
        """Make the tensors views of the values where possible. Their alignment must not depend on the sharding, as in `canonical`."""
        for tensor, value in zip(self.used.values(), values, strict=True):
            must_copy = device.current is not None or value.data_ptr() % _ALIGNMENT != 0
            tensor.data = value.to(device.current or "cpu", tensor.dtype, copy=must_copy)
        if self._base:
            for name, tensor in self.frozen.items():
                tensor.data = self._base.load(name)

    def unbind(self) -> None:
        """Let go of the values."""
        for tensor in (self.used | self.frozen).values():
            tensor.data, tensor.grad = sizing.placeholder(tensor, device.current), None

    @contextmanager
    def bound(self, values: Iterable[torch.Tensor]) -> Iterator[None]:
        """Hold values for the duration of a block."""
        self.bind(values)
        try:
            yield
        finally:
            self.unbind()
            if self._base:
                self._base.evict()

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
        with sizing.Budget(0), sizing.loading_in_turn():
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
    """Assign each entry of the module's state to the first stage that contains it."""
    parts = getattr(module, METHOD)()
    parts = list(parts) if isinstance(parts, Iterable) else []
    if not parts or not all(isinstance(part, torch.nn.Module) and part is not module for part in parts):
        raise UserError(f"{METHOD} must return a list of submodules, or of modules that wrap them, in the order in which they run")
    buffers, persistent = dict(module.named_buffers()), module.state_dict(keep_vars=True)
    stored = dict(module.named_parameters()) | {name: buffer for name, buffer in buffers.items() if name in persistent}
    names = {id(tensor): name for name, tensor in (buffers | stored).items()}
    stages: list[Stage] = []
    earlier: dict[str, torch.Tensor] = {}
    for index, part in enumerate(parts):
        if unknown := [name for name, parameter in part.named_parameters() if id(parameter) not in names]:
            raise UserError(f"stage {index} has the parameter {unknown[0]}, which the module lacks; create it in the constructor")
        own = sorted(names[id(tensor)] for tensor in [*part.parameters(), *part.buffers()] if id(tensor) in names)
        constant = {name: stored[name] for name in own if name in stored} | {name: buffers[name] for name in own if name in buffers}
        stage = Stage(index, part, module, constant)
        stage.tensors = {name: stored[name] for name in own if name in stored and name not in earlier}
        stage.borrowed = {name: tensor for name, tensor in earlier.items() if name in constant}
        earlier |= stage.tensors
        stages.append(stage)
    if missing := sorted(stored.keys() - earlier.keys()):
        raise UserError(f"{missing[0]} belongs to no stage; add it to one of the modules that {METHOD} returns, or remove it")
    return stages


def refuse_ties(stages: list[Stage]) -> None:
    """Apply the rule of edition 5, whose workers may be of a release that knows no ties."""
    owners = {name: stage for stage in stages for name in stage.tensors}
    for stage in stages:
        if name := min(stage.borrowed, default=""):
            raise UserError(
                f"{name} is tied between {owners[name].name} and {stage.name}, which requires edition 6; upgrade the cluster, or give one "
                "of them a copy in the constructor, as in head.weight = torch.nn.Parameter(embedding.weight.detach().clone())"
            )


@contextmanager
def bound_on_demand(stages: list[Stage], bound: Callable[[Stage], AbstractContextManager[None]]) -> Iterator[None]:
    """Bind a stage when one of its children is called, so that a model's own `forward` runs with one stage in memory."""
    with ExitStack() as hooks, ExitStack() as current:

        def switch(stage: Stage, *_: object) -> None:
            current.close()
            current.enter_context(bound(stage))

        for stage in stages:
            for child in stage.module.children():
                if list(child.parameters()):
                    hook = child.register_forward_pre_hook(functools.partial(switch, stage), prepend=True)
                    hooks.callback(hook.remove)
        yield
