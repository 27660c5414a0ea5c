"""Find the state that a module keeps outside its `state_dict`, which Weir does not store.

Weir decides by outputs whether a loaded model is the trained one. What is found here explains a difference.
"""

from __future__ import annotations

import contextlib
import dis
import functools
import inspect
import itertools
import math
import sys
from collections.abc import Callable, Iterator
from numbers import Real
from types import CodeType, FunctionType
from typing import Any

import torch

from weir._shared.usercode import is_users
from weir._task import messages
from weir.training import device
from weir.training.seeds import other_generator_states

MAX_DEPTH, MAX_ITEMS, _MAX_NAMES, _SUMMARIZED_VALUES = 3, 32, 256, 256
_TOLERANCE = 1e-2  # the tolerance of a summary, as in Go's model.HiddenState
_BOOKKEEPING = frozenset(vars(torch.nn.Module()))
_HALF_TYPES = (torch.float16, torch.bfloat16)
_HALF_NAMES = {"autocast", "autocast_instance", "bfloat16", "float16", "half", "set_float32_matmul_precision"}
# If the code uses one of these names, a number in the module's state may be a time or a property of the process.
_PROCESS_NAMES = {"time", "monotonic", "perf_counter", "now", "getpid", "environ", "getenv", "cpu_count", "get_num_threads", "device_count"}
ABSENT = object()


class HiddenState:
    """The attributes, unsaved buffers and global variables of a module. It must be created right after the module."""

    def __init__(self, module: torch.nn.Module) -> None:
        self._module = module
        self._code = _UserCode(module)
        values = self.values()
        names = sorted((name for name in values if self._is_constant(name, values[name])), key=lambda name: not _is_array(values[name]))
        summaries = ((name, summary) for name in names if (summary := _summary(values[name])))
        self.constants = dict(itertools.islice(summaries, _MAX_NAMES))
        self._initial = {name: _mark(value) for name, value in values.items()}

    def _is_constant(self, name: str, value: Any) -> bool:
        """Report whether a value should be the same in every process. Most Python numbers are settings that only the constructor uses."""
        if _is_array(value):
            return True
        is_used = name.rpartition(".")[2].partition("[")[0] in self._code.names_in_calls
        return is_used and (isinstance(value, list | tuple) or _PROCESS_NAMES.isdisjoint(self._code.names))

    def _places(self) -> Iterator[tuple[str, Any, str]]:
        """Yield the name of each variable, the dictionary or class that holds it, and its key there."""
        for path, part in self._module.named_modules():
            attributes = vars(part)
            yield from ((f"{path}.{key}".lstrip("."), attributes, key) for key in attributes if key not in _BOOKKEEPING)
            unsaved = [key for key in part._buffers if key in part._non_persistent_buffers_set]
            yield from ((f"{path}.{key}".lstrip("."), part._buffers, key) for key in unsaved)
        yield from self._code.places()

    def variables(self) -> dict[str, Any]:
        """Return the attributes, unsaved buffers and global variables by name."""
        return {name: (vars(holder) if isinstance(holder, type) else holder)[key] for name, holder, key in self._places()}

    def setters(self) -> dict[str, Callable[[Any], None]]:
        """Return a function for each variable that assigns to it. The value ABSENT removes it."""
        return {name: functools.partial(_assign, holder, key) for name, holder, key in self._places()}

    def values(self) -> dict[str, Any]:
        """Return the tensors, arrays, numbers and lists of numbers in the variables by name."""
        module = self._module
        seen = {id(part) for part in itertools.chain(module.modules(), module.parameters())}
        for part in module.modules():
            seen.update(id(buffer) for key, buffer in part._buffers.items() if key not in part._non_persistent_buffers_set)
        return {name: leaf for root, value in self.variables().items() for name, leaf in _leaves(root, value, seen, MAX_DEPTH)}

    def marks(self) -> dict[str, Any]:
        """Return something for each value that changes if it is replaced or written to."""
        return {name: _mark(value) for name, value in self.values().items()}

    def uses_hash(self) -> bool:
        """Report whether the module's own code uses the builtin `hash`."""
        return any(map(_uses_hash, self._code.functions))

    def changed(self, *, only_tensors: bool = False) -> list[str]:
        """Return the names of what was created or changed since the module was built."""
        values = {name: value for name, value in self.values().items() if _is_array(value) or not only_tensors}
        return [name for name, value in values.items() if self._initial.get(name) != _mark(value)][:_MAX_NAMES]

    def describe(self, *, has_drawn: bool, draws: bool) -> messages.HiddenState:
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

    def differences(self, trained: messages.HiddenState) -> list[str]:
        """Return the names of the constants that had other values in training. `trained` is the `hidden` of a layout."""
        return [
            name
            for name, (projection, size) in trained.get("constants", {}).items()
            if name in self.constants
            and name not in trained.get("changed", [])
            and max(abs(self.constants[name][0] - projection), abs(self.constants[name][1] - size)) > _TOLERANCE * size
        ]


class _UserCode:
    """The methods of a module's classes, except those of installed packages, and the functions of their files that they call."""

    def __init__(self, module: torch.nn.Module) -> None:
        kinds = dict.fromkeys(kind for part in module.modules() for kind in type(part).__mro__)
        self._kinds = [kind for kind in kinds if is_users(kind.__module__)]
        self.functions: list[FunctionType] = []
        self.names: set[str] = set()
        self.names_in_calls: set[str] = set()  # outside of constructors
        self._globals: dict[str, dict[str, Any]] = {}  # the namespace of each global variable that the code mentions
        pending = [_function_of(value) for kind in self._kinds for value in vars(kind).values()]
        while pending:
            function = pending.pop()
            if not inspect.isfunction(function):
                continue
            pending.append(getattr(function, "__wrapped__", None))
            names = sorted(_names_in(function.__code__))
            self.functions.append(function)
            self.names.update(names)
            if function.__name__ != "__init__":
                self.names_in_calls.update(names)
            for name in names:
                if name in function.__globals__ and name not in self._globals and is_users(function.__globals__.get("__name__", "")):
                    self._globals[name] = function.__globals__
                    value = function.__globals__[name]
                    if inspect.isfunction(value) and is_users(value.__module__):
                        pending.append(value)

    def places(self) -> Iterator[tuple[str, Any, str]]:
        """Yield the global variables and class attributes, as in `HiddenState._places`."""
        yield from ((name, namespace, name) for name, namespace in self._globals.items() if name in namespace)
        for kind in self._kinds:
            yield from ((f"{kind.__name__}.{key}", kind, key) for key in vars(kind) if not key.startswith("__"))


def _assign(holder: Any, key: str, value: Any) -> None:
    if isinstance(holder, type):
        if value is ABSENT:
            delattr(holder, key)
        else:
            setattr(holder, key, value)
    elif value is ABSENT:
        del holder[key]
    else:
        holder[key] = value


def _uses_hash(function: FunctionType) -> bool:
    def loads(code: CodeType) -> bool:
        is_loaded = any(step.opname == "LOAD_GLOBAL" and step.argval == "hash" for step in dis.get_instructions(code))
        return is_loaded or any(loads(constant) for constant in code.co_consts if isinstance(constant, CodeType))

    is_own = is_users(function.__globals__.get("__name__")) and function.__name__ != "__hash__"
    return is_own and "hash" not in function.__globals__ and loads(function.__code__)


def _function_of(member: Any) -> Any:
    if isinstance(member, staticmethod | classmethod):
        return member.__func__
    return member.fget if isinstance(member, property) else member


def _names_in(code: CodeType) -> set[str]:
    nested = (_names_in(constant) for constant in code.co_consts if isinstance(constant, CodeType))
    return {*code.co_names, *code.co_freevars}.union(*nested)


def _is_array(value: Any) -> bool:
    numpy = sys.modules.get("numpy")
    return isinstance(value, torch.Tensor) or (numpy is not None and isinstance(value, numpy.ndarray))


def is_leaf(value: Any) -> bool:
    """Report whether a value is a tensor, an array, a number, or a list or tuple of numbers."""
    if isinstance(value, list | tuple):
        return bool(value) and all(isinstance(item, Real) for item in value[:MAX_ITEMS])
    return isinstance(value, Real) or _is_array(value)


def _leaves(name: str, value: Any, seen: set[int], depth: int) -> Iterator[tuple[str, Any]]:
    """Yield the leaves of a value. A name never contains a dictionary's key, which may come from the data."""
    if isinstance(value, Real):
        yield name, value
        return
    if id(value) in seen:
        return
    seen.add(id(value))
    if is_leaf(value):
        yield name, value
        return
    parts: Iterator[tuple[str, Any]]
    if isinstance(value, torch.nn.Module):  # a module that is not registered as a submodule
        parts = ((f"{name}.{key}", tensor) for key, tensor in itertools.chain(value.named_parameters(), value.named_buffers()))
    elif isinstance(value, dict | list | tuple):
        parts = ((f"{name}[{index}]", item) for index, item in enumerate(value.values() if isinstance(value, dict) else value))
    elif is_users(type(value).__module__):
        parts = ((f"{name}.{key}", item) for key, item in getattr(value, "__dict__", {}).items())
    else:
        return
    for part, item in itertools.islice(parts, MAX_ITEMS if depth else 0):
        yield from _leaves(part, item, seen, depth - 1)


def content(value: Any) -> Any:
    """Return something that is the same for equal leaves."""
    if isinstance(value, list | tuple):
        return len(value), _summary(value)
    return _summary(value) if _is_array(value) else repr(value)


def _mark(value: Any) -> Any:
    """Return something that changes if a value is replaced or written to."""
    if not _is_array(value):
        return content(value)
    version = None
    with contextlib.suppress(AttributeError, RuntimeError, ValueError):  # Arrays, lazy tensors and inference tensors have no version.
        version = value._version
    return id(value), version, _summary(value)


def _summary(value: Any) -> list[float]:
    """Return a projection and the norm of some values of a leaf. Unlike a digest, they tolerate rounding."""
    if isinstance(value, Real):
        value = [value]
    try:
        size = math.prod(value.shape) if _is_array(value) else len(value)
        positions = list(range(0, size, max(size // _SUMMARIZED_VALUES, 1)))[:_SUMMARIZED_VALUES]
        if isinstance(value, torch.Tensor):
            taken = value.detach().take(torch.tensor(positions, device=value.device)).tolist()
        else:
            taken = value.flat[positions].tolist() if _is_array(value) else [value[position] for position in positions]
        numbers = [number if math.isfinite(number) else 0.0 for number in map(float, taken)]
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
