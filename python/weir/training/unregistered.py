"""Find layers that are not registered as submodules and so would never be trained."""

from __future__ import annotations

import torch


def unregistered_layers(module: torch.nn.Module) -> list[str]:
    """Return a warning for each plain list or dictionary that holds trainable layers."""
    known = {id(part) for part in module.modules()}
    found = []
    for path, part in module.named_modules():
        for name, value in vars(part).items():
            if name.startswith("_") or not isinstance(value, (list, tuple, dict)):
                continue
            layers = value.values() if isinstance(value, dict) else value
            if any(isinstance(layer, torch.nn.Module) and id(layer) not in known and _is_trainable(layer) for layer in layers):
                container = "torch.nn.ModuleDict" if isinstance(value, dict) else "torch.nn.ModuleList"
                attribute = f"{path}.{name}".lstrip(".")
                found.append(f"the layers in {attribute} are not registered as submodules, so they are not trained; use a {container}")
    return found


def _is_trainable(layer: torch.nn.Module) -> bool:
    return any(parameter.requires_grad for parameter in layer.parameters())
