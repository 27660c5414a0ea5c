"""Read and write the attributes and items of an object, bypassing the methods that its class may have replaced."""

from __future__ import annotations

import collections
import concurrent.futures
import enum
import functools
import gc
import itertools
import types
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from weir._shared import usercode
from weir.reproducible import introspection
from weir.reproducible.scopes import Scope

_PICKLING_METHODS = ("__getstate__", "__reduce__", "__reduce_ex__")


class Marker(enum.Enum):
    ABSENT = enum.auto()  # the value of an attribute that does not exist


def attributes(value: Any) -> dict[str, Any]:
    """Return the attributes of an object that can be assigned."""
    kind = type(value)
    if issubclass(kind, Scope):
        return Scope.read(value)
    if kind is types.CellType:
        return {"cell_contents": value.cell_contents} if gc.get_referents(value) else {}
    if issubclass(kind, type):
        members = vars(value) if usercode.is_users(introspection.module_of(value)) else {}
        return {name: member for name, member in members.items() if not name.startswith(("__", "_abc_"))}
    found = introspection.attributes(value)
    if issubclass(kind, collections.defaultdict):
        found["default_factory"] = value.default_factory
    if issubclass(kind, concurrent.futures.Future):  # Only a finished one is saved, whose callbacks have run.
        found.pop("_done_callbacks", None)
    return found


def set_attributes(target: Any, values: Mapping[str, object]) -> None:
    """Assign or delete attributes. Variables are not deleted."""
    kind = type(target)
    if issubclass(kind, Scope):
        target.write({name: value for name, value in values.items() if value is not Marker.ABSENT})
        return
    base: Any = type if issubclass(kind, type) else object
    for name, value in values.items():
        is_field = kind is types.CellType or (issubclass(kind, collections.defaultdict) and name == "default_factory")
        if value is Marker.ABSENT:
            if name in attributes(target):
                base.__delattr__(target, name)
        elif is_field or base is type or name in introspection.slots_of(kind):
            base.__setattr__(target, name, value)
        else:
            dict.__setitem__(object.__getattribute__(target, "__dict__"), name, value)


def fixed_links(value: Any) -> dict[str, object]:
    """Return the objects to which a value refers for its whole life."""
    kind = type(value)
    if kind is types.FunctionType:
        return {"__closure__": value.__closure__, "__defaults__": value.__defaults__, "__kwdefaults__": value.__kwdefaults__}
    if kind in (types.MethodType, types.BuiltinMethodType):
        return {"__self__": value.__self__}
    if kind is functools.partial:
        return {"func": value.func, "args": value.args, "keywords": value.keywords}
    if introspection.name_of(kind) == "numpy.ndarray":
        return {"base": value.base}
    return {"__class__": kind} if usercode.is_users(introspection.module_of(kind)) else {}


def container_of(value: object) -> Any:
    return introspection.container_of(type(value))


def size(value: object) -> int:
    """Return the number of items, which is 0 unless the value is a container."""
    base = container_of(value)
    return base.__len__(value) if base else 0


def items(value: object) -> Iterator[Any]:
    """Return the items of a container. Those of a dictionary are its keys and values in turn."""
    base = container_of(value)
    if base is None:
        return iter(())
    return itertools.chain.from_iterable(base.items(value)) if issubclass(base, dict) else iter(base.__iter__(value))


def set_items(target: Any, content: list[Any]) -> None:
    base = container_of(target)
    base.clear(target)
    if issubclass(base, dict):
        for key, value in zip(content[::2], content[1::2], strict=True):
            base.__setitem__(target, key, value)
    elif base is set:
        base.update(target, content)
    else:
        base.extend(target, content)


def is_mutable(value: object) -> bool:
    return container_of(value) not in (tuple, frozenset)


def pickles_itself(value: object) -> bool:
    """Report whether a class has its own way to be copied. That is trusted for the objects that the loop creates."""
    bases = [base for base in type(value).__mro__ if introspection.module_of(base) not in ("builtins", "collections", "types")]
    return any(name in vars(base) for base in bases for name in _PICKLING_METHODS)


def blank_of(value: Any) -> tuple[Callable[..., object], tuple[object, ...]]:
    """Return a function and its arguments, which create an object like this one without attributes and items."""
    return create, (type(value), value.maxlen if container_of(value) is collections.deque else None)


def create(kind: type, max_length: int | None) -> object:
    """Create an object without calling its constructor. Checkpoints name this function."""
    base = introspection.native_base(kind)
    blank = base.__new__(kind)
    if base is collections.deque:
        collections.deque.__init__(blank, (), max_length)
    return blank
