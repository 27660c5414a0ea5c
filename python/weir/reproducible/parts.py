"""Save and restore PyTorch's objects exactly, and on each rank by itself.

Their own state_dict methods do neither: they omit some buffers, convert an optimizer's state to the type of its parameters,
and communicate if the state is sharded.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Protocol

import torch
from torch.nn.modules.lazy import LazyModuleMixin

from weir._task import randomness
from weir.reproducible import agent, fingerprint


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


class Layer:
    """The parameters and buffers of a module, without its children.

    A frozen parameter that has not changed, such as the base of an adapter, is represented by its fingerprint.
    """

    def __init__(self, module: torch.nn.Module) -> None:
        self._module = module
        self._frozen = {name: _fingerprint(p) for name, p in self._parameters().items() if not p.requires_grad}

    def tensors(self) -> list[torch.Tensor]:
        return [*self._parameters().values(), *self._module.buffers(recurse=False)]

    def _parameters(self) -> dict[str, torch.nn.Parameter]:
        if hasattr(type(self._module), "_get_fsdp_state"):  # An evaluation leaves the root of FSDP2 with whole parameters.
            self._module.reshard()  # type: ignore[operator]
        return dict(self._module.named_parameters(recurse=False))

    def state_dict(self) -> dict[str, Any]:
        parameters = {}
        for name, parameter in self._parameters().items():
            is_unchanged = name in self._frozen and self._frozen[name] == _fingerprint(parameter)
            parameters[name] = self._frozen[name] if is_unchanged else _values(parameter), parameter.requires_grad
        saved = {"parameters": parameters, "buffers": {name: _values(buffer) for name, buffer in self._module.named_buffers(recurse=False)}}
        if type(self._module).get_extra_state is not torch.nn.Module.get_extra_state:
            saved["extra"] = self._module.get_extra_state()
        return saved

    def load_state_dict(self, saved: dict[str, Any]) -> None:
        parameters = self._parameters()
        for name, (values, requires_grad) in saved["parameters"].items():
            if not isinstance(values, int):
                _assign(parameters[name], values)
            elif values != _fingerprint(parameters[name]):
                agent.warn("frozen weights have other values after the restart; load a pinned revision, or set a seed")
            parameters[name].requires_grad = requires_grad
        buffers = dict(self._module.named_buffers(recurse=False))
        for name, values in saved["buffers"].items():
            if name in buffers and _shapes(_values(buffers[name])) == _shapes(values):
                _assign(buffers[name], values)
            else:  # The module creates or resizes it during training, as with a cache.
                is_persistent = name in self._module._buffers and name not in self._module._non_persistent_buffers_set
                self._module.register_buffer(name, values[0], persistent=is_persistent)
        if "extra" in saved:
            self._module.set_extra_state(saved["extra"])
        if isinstance(self._module, LazyModuleMixin):
            _finish_lazy_module(self._module)
        _discard_gathered_weights(self._module)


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


class Optimizer:
    """The parameters, hyperparameters and state of an optimizer. Its parameters need not belong to a module."""

    def __init__(self, optimizer: torch.optim.Optimizer) -> None:
        self._optimizer = optimizer
        self._num_parameters = len(self.tensors())
        for parameter in self.tensors():
            if parameter.is_cuda and parameter.device not in randomness.gpus:
                randomness.gpus.append(parameter.device)

    def tensors(self) -> list[torch.Tensor]:
        return [parameter for group in self._optimizer.param_groups for parameter in group["params"]]

    def state_dict(self) -> dict[str, Any]:
        parameters, state = self.tensors(), self._optimizer.state
        if len(parameters) != self._num_parameters:
            raise ValueError(f"{type(self._optimizer).__name__} gets more parameters within the loop; add them before it")
        return {
            "values": {i: _values(p) for i, p in enumerate(parameters) if p.requires_grad or p in state},
            "groups": [{name: value for name, value in group.items() if name != "params"} for group in self._optimizer.param_groups],
            "state": {i: {name: to_shard(value) for name, value in state[p].items()} for i, p in enumerate(parameters) if p in state},
            "other": {key: value for key, value in state.items() if not isinstance(key, torch.Tensor)},
        }

    def load_state_dict(self, saved: dict[str, Any]) -> None:
        parameters, state = self.tensors(), self._optimizer.state
        for i, values in saved["values"].items():
            _assign(parameters[i], values)
        for group, settings in zip(self._optimizer.param_groups, saved["groups"], strict=True):
            group.update(settings)
        state.clear()
        state.update(saved["other"])
        for i, entries in saved["state"].items():
            state[parameters[i]] = {name: from_shard(value, parameters[i]) for name, value in entries.items()}


def to_shard(value: Any) -> object:
    return _Shard(value.to_local()) if hasattr(value, "placements") else value


def from_shard(value: object, parameter: torch.Tensor) -> object:
    if not isinstance(value, _Shard):
        return value
    whole = torch.zeros_like(parameter, dtype=value.local.dtype)
    _assign(whole, [value.local])
    return whole


def _fingerprint(tensor: torch.Tensor) -> int:
    return int(fingerprint.of([tensor]))


def _values(tensor: torch.Tensor) -> list[torch.Tensor]:
    return list(fingerprint.dense_parts(tensor))


def _shapes(values: list[torch.Tensor]) -> list[tuple[torch.Size, torch.dtype]]:
    return [(value.shape, value.dtype) for value in values]


def _assign(tensor: Any, values: list[torch.Tensor]) -> None:
    """Copy loaded values into a tensor, and turn them into views of it, as they were when they were saved."""
    if torch.nn.parameter.is_lazy(tensor) and values:
        tensor.materialize(values[0].shape)
    for target, value in zip(_values(tensor), values, strict=True):
        if not torch.equal(fingerprint.bytes_of(target), fingerprint.bytes_of(value.to(target.device))):  # A constant may be read-only.
            with torch.inference_mode():
                target.copy_(value)
        if value.device == target.device and not target.is_inference():
            value.data = target
