"""Find layers that are not registered as submodules and so would never be trained."""

from __future__ import annotations

from collections.abc import Callable

import torch


def unregistered_layers(module: torch.nn.Module) -> list[str]:
    """Return a message for each plain list or dictionary that holds trainable layers."""
    return _containers(module, lambda parameter: parameter.requires_grad)


def untrained_layers(module: torch.nn.Module) -> list[str]:
    """Return a message for each such container in which a backward pass has left a gradient, so that the loss depends on it."""
    return _containers(module, lambda parameter: parameter.grad is not None)


def _containers(module: torch.nn.Module, is_wanted: Callable[[torch.Tensor], bool]) -> list[str]:
    registered = {id(parameter) for parameter in module.parameters()}
    found = []
    for path, part in module.named_modules():
        for name, value in vars(part).items():
            if name.startswith("_") or not isinstance(value, (list, tuple, dict)):
                continue
            items = value.values() if isinstance(value, dict) else value
            parameters = [parameter for item in items if isinstance(item, torch.nn.Module) for parameter in item.parameters()]
            if any(id(parameter) not in registered and is_wanted(parameter) for parameter in parameters):
                container = "torch.nn.ModuleDict" if isinstance(value, dict) else "torch.nn.ModuleList"
                attribute = f"{path}.{name}".lstrip(".")
                found.append(
                    f"the layers in {attribute} are not registered as submodules, so they are not trained; "
                    f"use a {container}, or freeze them with requires_grad_(False)"
                )
    return found
