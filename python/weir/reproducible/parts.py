"""Save and restore PyTorch's objects exactly, and on each rank by itself.

Their own state_dict methods do neither: they omit some buffers, convert an optimizer's state to the type of its parameters,
and communicate if the state is sharded.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Generic, Protocol, TypedDict, TypeVar

import torch
from torch.nn.modules.lazy import LazyModuleMixin

from weir._task import randomness
from weir.reproducible import fingerprint, tensors
from weir.reproducible.failures import UnsavableState
from weir.reproducible.tensors import Composition, assign, parts_of

Name = TypeVar("Name")

lost: set[str] = set()
"""What a restore has found to be lost. The audit covers only what the loop has changed, so it adds these."""


class Stateful(Protocol):
    def state_dict(self) -> Any: ...
    def load_state_dict(self, state: Any, /) -> object: ...


def is_stateful(item: object) -> bool:
    """Report whether an object can save itself. Its class decides, because some objects pretend to have any attribute."""
    return hasattr(type(item), "state_dict") and hasattr(type(item), "load_state_dict")


class Generator:
    """A random number generator."""

    def __init__(self, generator: object) -> None:
        self._generator = generator

    def state_dict(self) -> dict[str, object]:
        return {"state": randomness.get_state(self._generator)}

    def load_state_dict(self, saved: dict[str, object]) -> None:
        randomness.set_state(self._generator, saved["state"])


class _SavedLayer(TypedDict, total=False):
    parameters: dict[str, tuple[list[torch.Tensor] | int, bool]]  # the parts or the fingerprint, and requires_grad
    buffers: dict[str, list[torch.Tensor]]
    extra: object  # only if the class has extra state
    recomposed: dict[str, Composition]  # only if the loop has changed the composition of a parameter


class Layer:
    """The parameters and buffers of a module, without its children.

    A frozen parameter that has not changed, such as the base of an adapter, is represented by its fingerprint.
    """

    def __init__(self, module: torch.nn.Module) -> None:
        self._module = module
        self._frozen = {name: _fingerprint(p) for name, p in self._parameters().items() if not p.requires_grad}
        self._compositions = _Compositions(self._parameters())

    def tensors(self) -> list[torch.Tensor]:
        return [*self._parameters().values(), *self._module.buffers(recurse=False)]

    def _parameters(self) -> dict[str, torch.nn.Parameter]:
        if hasattr(type(self._module), "_get_fsdp_state"):  # An evaluation leaves the root of FSDP2 with whole parameters.
            self._module.reshard()  # type: ignore[operator]
        return dict(self._module.named_parameters(recurse=False))

    def state_dict(self) -> _SavedLayer:
        parameters = self._parameters()
        saved = _SavedLayer(parameters={}, buffers={name: parts_of(buffer) for name, buffer in self._module.named_buffers(recurse=False)})
        for name, parameter in parameters.items():
            is_unchanged = name in self._frozen and self._frozen[name] == _fingerprint(parameter)
            saved["parameters"][name] = self._frozen[name] if is_unchanged else parts_of(parameter), parameter.requires_grad
        if recomposed := self._compositions.changed(parameters):
            saved["recomposed"] = recomposed
        if type(self._module).get_extra_state is not torch.nn.Module.get_extra_state:
            saved["extra"] = self._module.get_extra_state()
        return saved

    def load_state_dict(self, saved: _SavedLayer) -> None:
        parameters = self._parameters()
        for name, (values, requires_grad) in saved["parameters"].items():
            if not isinstance(values, int):
                assign(parameters[name], values, saved.get("recomposed", {}).get(name))
            elif values != _fingerprint(parameters[name]):
                lost.add("its frozen weights (load a pinned revision, or set a seed)")
            parameters[name].requires_grad = requires_grad
        buffers = dict(self._module.named_buffers(recurse=False))
        for name, values in saved["buffers"].items():
            if name in buffers and _shapes(parts_of(buffers[name])) == _shapes(values):
                assign(buffers[name], values)
            else:  # The module creates or resizes it during training, as with a cache.
                is_persistent = name in self._module._buffers and name not in self._module._non_persistent_buffers_set
                self._module.register_buffer(name, values[0], persistent=is_persistent)
        if "extra" in saved:
            self._module.set_extra_state(saved["extra"])
        if isinstance(self._module, LazyModuleMixin):
            _finish_lazy_module(self._module)
        _discard_gathered_weights(self._module)


class _Compositions(Generic[Name]):
    """The compositions of some parameters at the loop's entry. A fork's new code may choose others, which a restore keeps."""

    def __init__(self, parameters: Mapping[Name, torch.Tensor]) -> None:
        self._initial = {name: tensors.composition_of(parameter) for name, parameter in parameters.items()}

    def changed(self, parameters: Mapping[Name, torch.Tensor]) -> dict[Name, Composition]:
        current = {name: tensors.composition_of(parameter) for name, parameter in parameters.items()}
        return {name: composition for name, composition in current.items() if composition != self._initial.get(name)}


def _discard_gathered_weights(module: torch.nn.Module) -> None:
    """Free the whole weights that FSDP1 keeps after an evaluation. Its next forward pass would use them instead of the shards."""
    handle: Any = vars(module).get("_handle")
    if type(handle).__name__ == "FlatParamHandle" and hasattr(handle.flat_param, "_full_param_padded"):
        handle.reshard(free_unsharded_flat_param=True)


def _finish_lazy_module(module: Any) -> None:
    """Do what the first forward pass of a lazy module does once its parameters have their shapes."""
    if module.has_uninitialized_params():
        return
    for name in vars(module).keys() & {"_initialize_hook", "_load_hook"}:
        vars(module).pop(name).remove()
    module.__class__ = module.cls_to_become or type(module)


@dataclass
class _Shard:
    """This rank's part of a tensor that is distributed in the same way as its parameter."""

    local: torch.Tensor


class _SavedOptimizer(TypedDict):
    """The numbers are the positions of parameters."""

    values: dict[int, list[torch.Tensor]]
    recomposed: dict[int, Composition]  # Release 1.2.0 and earlier lack it.
    groups: list[dict[str, Any]]
    state: dict[int, dict[str, object]]
    other: dict[Any, Any]  # the state that belongs to no parameter


class Optimizer:
    """The parameters, hyperparameters and state of an optimizer. Its parameters need not belong to a module."""

    def __init__(self, optimizer: torch.optim.Optimizer) -> None:
        self._optimizer = optimizer
        self._num_parameters = len(self.tensors())
        self._compositions = _Compositions(dict(enumerate(self.tensors())))
        for parameter in self.tensors():
            if parameter.is_cuda and parameter.device not in randomness.gpus:
                randomness.gpus.append(parameter.device)

    def tensors(self) -> list[torch.Tensor]:
        return [parameter for group in self._optimizer.param_groups for parameter in group["params"]]

    def state_dict(self) -> _SavedOptimizer:
        parameters, state = self.tensors(), self._optimizer.state
        if len(parameters) != self._num_parameters:
            raise UnsavableState(f"{type(self._optimizer).__name__} gets more parameters within the loop; add them before it")
        return {
            "values": {i: parts_of(p) for i, p in enumerate(parameters) if p.requires_grad or p in state},
            "recomposed": self._compositions.changed(dict(enumerate(parameters))),
            "groups": [{name: value for name, value in group.items() if name != "params"} for group in self._optimizer.param_groups],
            "state": {i: {name: to_shard(value) for name, value in state[p].items()} for i, p in enumerate(parameters) if p in state},
            "other": {key: value for key, value in state.items() if not isinstance(key, torch.Tensor)},
        }

    def load_state_dict(self, saved: _SavedOptimizer) -> None:
        parameters, state = self.tensors(), self._optimizer.state
        for i, values in saved["values"].items():
            assign(parameters[i], values, saved.get("recomposed", {}).get(i))
        for group, settings in zip(self._optimizer.param_groups, saved["groups"], strict=True):
            group.update(settings)
        state.clear()
        state.update(saved["other"])
        for i, entries in saved["state"].items():
            state[parameters[i]] = {name: from_shard(value, parameters[i]) for name, value in entries.items()}

    def place_state(self) -> None:
        """After all loads, put the state of a paged optimizer where it needs it.

        Paged memory looks like a CPU tensor, but a GPU can use it, and only the optimizer can allocate it. That is the
        convention of bitsandbytes.
        """
        optimizer: Any = self._optimizer
        if vars(optimizer).get("is_paged") is not True or not hasattr(optimizer, "get_state_buffer"):
            return
        for parameter in self.tensors():
            state = optimizer.state.get(parameter, {})
            for name, value in state.items():
                if type(value) is not torch.Tensor or not value.is_cpu or value.dim() == 0:
                    continue
                if value.shape == parameter.shape:
                    state[name] = optimizer.get_state_buffer(parameter, value.dtype)
                    assign(state[name], [value])
                else:
                    state[name] = value.to(parameter.device)


def to_shard(value: Any) -> object:
    return _Shard(value.to_local()) if hasattr(value, "placements") else value


def from_shard(value: object, parameter: Any) -> object:
    if not isinstance(value, _Shard):
        return value
    if tensors.kind_of(value.local) or tensors.kind_of(parameter) != "DTensor":  # Its parts need not be those of the parameter.
        from torch.distributed.tensor import DTensor

        layout = {"run_check": False, "shape": parameter.shape, "stride": parameter.stride()}
        return DTensor.from_local(value.local, parameter.device_mesh, parameter.placements, **layout).to(value.local.device)
    whole = torch.zeros_like(parameter, dtype=value.local.dtype)
    assign(whole, [value.local])
    return whole


def _fingerprint(tensor: torch.Tensor) -> int:
    return int(fingerprint.of([tensor]))


def _shapes(values: list[torch.Tensor]) -> list[tuple[torch.Size, torch.dtype]]:
    return [(value.shape, value.dtype) for value in values]
