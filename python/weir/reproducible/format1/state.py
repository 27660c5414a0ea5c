"""Find the objects that a training loop changes, and restore them in place."""

from __future__ import annotations

import argparse
import functools
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from types import FrameType, SimpleNamespace
from typing import Any

import torch
from torch.utils.data import DataLoader, Dataset

from weir._task import randomness
from weir.reproducible import agent
from weir.reproducible.failures import RestoreError
from weir.reproducible.format1.variables import Variables, is_scalar
from weir.reproducible.parts import Generator, Layer, Optimizer, Stateful, is_stateful
from weir.reproducible.scopes import Locals, Scope

_MAX_MEMBERS = 64  # A longer list holds data, not optimizers or models.
_MAX_DEPTH = 5


class State:
    """The objects of one loop, by names that are the same at every start. It omits those of an enclosing loop."""

    def __init__(self, outer: State | None = None) -> None:
        self.generators: dict[str, object] = dict(outer.generators) if outer else {}
        self._outer = outer
        self._parts: dict[str, Stateful | Variables] = {}
        self._seen: dict[int, object] = dict(outer._seen) if outer else {}

    def add_frame(self, frame: FrameType) -> None:
        """Add the variables of the function that runs a loop, of its module and of the main module."""
        outer_variables = self._outer._variables() if self._outer else {}
        rebound = {f"{owner}.{key}": value for owner, variables in outer_variables.items() for key, value in variables.rebound().items()}
        for name, value in rebound.items():  # An epoch may begin by creating objects, such as a meter.
            self._discover(name, value, 1)
        if frame.f_code.co_name != "<module>" and self._is_new(frame):
            variables = Variables(Locals(frame, lambda _: True))
            # A restart calls the function before it restores the values that the outer loop passes to it.
            passed = {id(value) for value in rebound.values() if not is_scalar(value)}
            variables.mark_rebound(lambda value: id(value) in passed)
            self._add_variables(frame.f_code.co_name, variables, 0)
        for namespace in frame.f_globals, vars(sys.modules["__main__"]):
            if self._is_new(namespace):
                self._add_variables(str(namespace.get("__name__")), Variables(Scope(namespace)), 0)

    def add_attributes(self, name: str, item: object, include: Callable[[str], bool] = lambda _: True, depth: int = 0) -> None:
        """Add the plain attributes of an object, and the stateful objects among the others."""
        if hasattr(item, "__dict__"):
            self.add_scope(name, Scope(vars(item), include), depth)

    def add_scope(self, name: str, scope: Scope, depth: int = 0) -> None:
        if self._is_new(scope.namespace):
            self._add_variables(name, Variables(scope), depth)

    def add(self, name: str, item: object) -> None:
        """Add an object that the script or its framework has named."""
        self._discover(name, item, 0)
        if not self._is_new(item):
            return
        if is_stateful(item):
            self._parts[name] = item  # type: ignore[assignment]
        elif isinstance(item, (dict, list, torch.Tensor)):
            self._parts[name] = Variables(Scope({"value": item}))
        else:
            self.add_attributes(name, item)

    def _is_new(self, item: object) -> bool:
        is_new = id(item) not in self._seen
        self._seen[id(item)] = item
        return is_new

    def _add_variables(self, name: str, variables: Variables, depth: int) -> None:
        self._parts[f"variables of {name}"] = variables
        for key, value in variables.values().items():
            self._discover(f"{name}.{key}", value, depth + 1)

    def _discover(self, name: str, item: Any, depth: int) -> None:
        kind = type(item)
        if id(item) in self._seen or depth > _MAX_DEPTH or issubclass(kind, (DataLoader, Dataset, type)):
            return  # The position of a loop covers its loader.
        if issubclass(kind, torch.nn.Module):
            self._add_module(name, item, depth)
        elif issubclass(kind, torch.optim.Optimizer):
            self._add_part(name, item, Optimizer(item))
            self.add_attributes(name, item, lambda key: key not in ("state", "param_groups", "defaults"), depth)
        elif randomness.is_generator(item):
            self._add_part(name, item, Generator(item))
            self.generators[name] = item
        elif is_stateful(item):
            self._add_part(name, item, item)
        elif kind in (list, tuple, dict) and len(item) <= _MAX_MEMBERS:
            for index, member in enumerate(item.values() if kind is dict else item):
                self._discover(f"{name}[{index}]", member, depth + 1)
        elif kind in (SimpleNamespace, argparse.Namespace) or _is_uploaded(kind):
            self.add_attributes(name, item, depth=depth)

    def _add_part(self, name: str, item: object, part: Stateful) -> None:
        self._seen[id(item)] = item
        self._parts[name] = part

    def _add_module(self, name: str, module: torch.nn.Module, depth: int) -> None:
        layers = [(path, layer) for path, layer in module.named_modules(prefix=name) if id(layer) not in self._seen]
        for path, layer in layers:
            self._add_part(path, layer, Layer(layer))
        for path, layer in layers:
            # Libraries keep hooks and caches in private attributes, which are valid only in this process.
            self.add_attributes(path, layer, lambda key: not key.startswith("_"), depth)

    def _variables(self) -> dict[str, Variables]:
        return {name: part for name, part in self._parts.items() if isinstance(part, Variables)}

    def restore(self, saved: Mapping[str, Any]) -> None:
        """Return all objects to their saved states."""
        missing = [name for name, state in saved.items() if state and name not in self._parts]
        if missing and self._outer is None:  # An inner loop also finds the leftovers of the previous epoch.
            agent.warn(f"{missing[0]} does not exist after the restart, and was not restored; create it before the outermost loop")
        # A variable may hold a model's state_dict, whose tensors must first become views of the live ones again.
        for name, part in sorted(self._parts.items(), key=lambda named: isinstance(named[1], Variables)):
            if name not in saved:
                continue
            try:
                part.load_state_dict(saved[name])
            except Exception as error:
                raise RestoreError(f"cannot restore {name}: {error}; build it in the same way at every start") from error


def _is_uploaded(kind: type) -> bool:
    """Report whether a class is defined in the step's code, and not in an installed package."""
    return _is_uploaded_module(kind.__module__)


@functools.cache
def _is_uploaded_module(name: str) -> bool:
    if name in ("__main__", "__mp_main__"):
        return True
    file = getattr(sys.modules.get(name), "__file__", None)
    if file is None:
        return False
    path = Path(file).resolve()
    return path.is_relative_to(agent.directory()) and "site-packages" not in path.parts
