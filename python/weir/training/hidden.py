"""Find the state that a module keeps outside its `state_dict`, which Weir does not store.

Weir decides by outputs whether a loaded model is the trained one. What is found here explains a difference.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import itertools
import math
import sys
from collections.abc import Iterator, Mapping
from types import CodeType
from typing import Any

import torch

from weir.training import device
from weir.training.seeds import other_generator_states

_MAX_DEPTH, _MAX_ITEMS, _MAX_NAMES, _SUMMARIZED_VALUES = 3, 32, 256, 256
_TOLERANCE = 1e-2  # of a summary, as in Go's model.HiddenState
_BOOKKEEPING = frozenset(vars(torch.nn.Module()))
_HALF_TYPES = (torch.float16, torch.bfloat16)
_HALF_NAMES = {"autocast", "autocast_instance", "bfloat16", "float16", "half", "set_float32_matmul_precision"}


class HiddenState:
    """The attributes, unsaved buffers and global variables of a module. It must be created right after the module."""

    def __init__(self, module: torch.nn.Module) -> None:
        self._module = module
        self._code = _UserCode(module)
        values = self._values()
        summaries = ((name, summary) for name, value in values.items() if (summary := _summary(value)))
        self.constants = dict(itertools.islice(summaries, _MAX_NAMES))
        self._initial = {name: _mark(value) for name, value in values.items()}

    def _values(self) -> dict[str, Any]:
        """Return the tensors, arrays and numbers by name."""
        module = self._module
        seen = {id(part) for part in itertools.chain(module.modules(), module.parameters())}
        roots: dict[str, Any] = {}
        for path, part in module.named_modules():
            own = {name: value for name, value in vars(part).items() if name not in _BOOKKEEPING}
            for name, buffer in part.named_buffers(recurse=False):
                if name in part._non_persistent_buffers_set:
                    own[name] = buffer
                else:
                    seen.add(id(buffer))
            roots |= {f"{path}.{name}".lstrip("."): value for name, value in own.items()}
        roots |= self._code.variables()
        return {name: leaf for root, value in roots.items() for name, leaf in _leaves(root, value, seen, _MAX_DEPTH)}

    def changed(self, *, only_tensors: bool = False) -> list[str]:
        """Return the names of what was created or changed since the module was built."""
        values = {name: value for name, value in self._values().items() if _is_array(value) or not only_tensors}
        return [name for name, value in values.items() if self._initial.get(name) != _mark(value)][:_MAX_NAMES]

    def describe(self, *, has_drawn: bool, draws: bool) -> dict[str, Any]:
        """Return Go's model.HiddenState.

        `has_drawn` is set if the first calls in evaluation mode drew random numbers, and `draws` if later ones do.
        """
        created = self.changed(only_tensors=True) if has_drawn and not draws else []
        return {
            "constants": self.constants,
            "changed": self.changed(),
            "first_call": created[0] if created else "",
            "draws": draws,
            "half": self._uses_half_precision(),
        }

    def _uses_half_precision(self) -> bool:
        """Report whether the module has 16-bit tensors, or its code may compute with them."""
        tensors = itertools.chain(self._module.parameters(), self._module.buffers())
        return any(tensor.dtype in _HALF_TYPES for tensor in tensors) or not _HALF_NAMES.isdisjoint(self._code.names)

    def differences(self, trained: Mapping[str, Any]) -> list[str]:
        """Return the names of the constants that had other values in training. `trained` is the `hidden` of a layout."""
        return [
            name
            for name, (projection, size) in trained.get("constants", {}).items()
            if name in self.constants
            and name not in trained.get("changed", [])
            and abs(self.constants[name][0] - projection) > _TOLERANCE * size
        ]


class _UserCode:
    """The methods of a module's classes, except those of installed packages, and the functions of their files that they call."""

    def __init__(self, module: torch.nn.Module) -> None:
        kinds = dict.fromkeys(kind for part in module.modules() for kind in type(part).__mro__)
        self._kinds = [kind for kind in kinds if _is_users(kind.__module__)]
        self.names: set[str] = set()
        self._globals: dict[str, dict[str, Any]] = {}  # the namespace of each global variable that the code mentions
        pending = [_function_of(value) for kind in self._kinds for value in vars(kind).values()]
        while pending:
            function = pending.pop()
            if not inspect.isfunction(function):
                continue
            pending.append(getattr(function, "__wrapped__", None))
            names = sorted(_names_in(function.__code__))
            self.names.update(names)
            for name in names:
                if name in function.__globals__ and name not in self._globals and _is_users(function.__globals__.get("__name__", "")):
                    self._globals[name] = function.__globals__
                    value = function.__globals__[name]
                    if inspect.isfunction(value) and _is_users(value.__module__):
                        pending.append(value)

    def variables(self) -> dict[str, Any]:
        """Return the global variables and class attributes."""
        found = {name: namespace.get(name) for name, namespace in self._globals.items()}
        for kind in self._kinds:
            found |= {f"{kind.__name__}.{name}": value for name, value in vars(kind).items() if not name.startswith("__")}
        return found


def _function_of(member: Any) -> Any:
    if isinstance(member, staticmethod | classmethod):
        return member.__func__
    return member.fget if isinstance(member, property) else member


@functools.cache
def _is_users(name: object) -> bool:
    """Report whether a Python module belongs to the user's code."""
    if not isinstance(name, str) or name.partition(".")[0] in {"torch", "weir", "", *sys.stdlib_module_names} - {"__main__"}:
        return False
    return "-packages/" not in (getattr(sys.modules.get(name), "__file__", None) or "")


def _names_in(code: CodeType) -> set[str]:
    nested = (_names_in(constant) for constant in code.co_consts if isinstance(constant, CodeType))
    return {*code.co_names, *code.co_freevars}.union(*nested)


def _is_array(value: Any) -> bool:
    numpy = sys.modules.get("numpy")
    return isinstance(value, torch.Tensor) or (numpy is not None and isinstance(value, numpy.ndarray))


def _leaves(name: str, value: Any, seen: set[int], depth: int) -> Iterator[tuple[str, Any]]:
    """Yield the tensors, arrays and numbers in a value. A name never contains a dictionary's key, which may come from the data."""
    if isinstance(value, int | float):
        yield name, value
        return
    if id(value) in seen:
        return
    seen.add(id(value))
    if _is_array(value):
        yield name, value
        return
    parts: Iterator[tuple[str, Any]]
    if isinstance(value, torch.nn.Module):  # It is not registered.
        parts = ((f"{name}.{key}", tensor) for key, tensor in itertools.chain(value.named_parameters(), value.named_buffers()))
    elif isinstance(value, dict | list | tuple):
        parts = ((f"{name}[{index}]", item) for index, item in enumerate(value.values() if isinstance(value, dict) else value))
    elif _is_users(type(value).__module__):
        parts = ((f"{name}.{key}", item) for key, item in getattr(value, "__dict__", {}).items())
    else:
        return
    for part, item in itertools.islice(parts, _MAX_ITEMS if depth else 0):
        yield from _leaves(part, item, seen, depth - 1)


def _mark(value: Any) -> Any:
    """Return something that changes if a value is replaced or written to."""
    if not _is_array(value):
        return value if value == value else "nan"
    version = None
    with contextlib.suppress(AttributeError, RuntimeError, ValueError):  # Arrays, lazy tensors and inference tensors have none.
        version = value._version
    return id(value), version, _summary(value)


def _summary(value: Any) -> list[float]:
    """Return a projection and the norm of some values of a tensor or array. Unlike a digest, they tolerate rounding."""
    if not _is_array(value):
        return []
    try:
        size = math.prod(value.shape)
        positions = list(range(0, size, max(size // _SUMMARIZED_VALUES, 1)))[:_SUMMARIZED_VALUES]
        if isinstance(value, torch.Tensor):
            taken = value.detach().take(torch.tensor(positions, device=value.device))
        else:
            taken = value.flat[positions]
        numbers = [number if math.isfinite(number) else 0.0 for number in map(float, taken.tolist())]
    except Exception:  # It has no values, or they are not real numbers.
        return []
    summary = [sum(number * math.cos(index * index) for index, number in enumerate(numbers)), math.hypot(*numbers)]
    return [float(f"{part:.6g}") for part in summary] if all(map(math.isfinite, summary)) else []


def generator_states() -> list[Any]:
    """Return the state of all global generators, to detect whether a call draws random numbers."""
    states = [torch.get_rng_state()]
    if device.current is not None and device.current.type == "cuda":
        states.append(torch.cuda.get_rng_state(device.current))
    return [state.tolist() for state in states] + other_generator_states()
