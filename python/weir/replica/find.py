"""Find the objects of a script that belong to an optimizer.

The tensors must be known before the first forward pass, so this searches the garbage collector's objects instead of using hooks.
"""

from __future__ import annotations

import functools
import gc
from collections.abc import Callable, Sequence
from typing import Any

import torch


def instances(predicate: Callable[[type], bool]) -> list[Any]:
    """Return the live objects of some types. It reads no attribute of other objects, which may be lazy proxies."""
    cached: Callable[[type], bool] = functools.cache(predicate)
    return [item for item in gc.get_objects() if cached(type(item))]


def modules(parameters: Sequence[torch.Tensor]) -> list[torch.nn.Module]:
    """Return the outermost modules that contain some of the parameters, in an order that is the same in every process."""
    position = {id(parameter): i for i, parameter in enumerate(parameters)}
    found = []
    for module in instances(lambda kind: issubclass(kind, torch.nn.Module)):
        if "_modules" in vars(module) and (indices := [position[id(p)] for p in module.parameters() if id(p) in position]):
            found.append(((sorted(indices), [name for name, _ in module.named_modules()]), module))
    inner = {id(part) for _, module in found for part in module.modules() if part is not module}
    return [module for _, module in sorted(found, key=lambda pair: pair[0]) if id(module) not in inner]


def schedulers(optimizers: Sequence[torch.optim.Optimizer]) -> list[Any]:
    """Return the outermost schedulers of the optimizers, including those of other libraries, in any order."""
    candidates = instances(lambda kind: hasattr(kind, "load_state_dict") and not issubclass(kind, torch.optim.Optimizer | torch.nn.Module))
    found = [item for item in candidates if any(getattr(item, "__dict__", {}).get("optimizer") is each for each in optimizers)]
    found = [item for item in found if any("Scheduler" in kind.__name__ or "LR" in kind.__name__ for kind in type(item).__mro__)]
    inner = {id(part) for item in found for part in vars(item).get("_schedulers", ())}
    return [item for item in found if id(item) not in inner]
