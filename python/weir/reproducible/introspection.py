"""Read objects and classes without running their code. `isinstance`, `getattr` and `len` would run that of a proxy."""

from __future__ import annotations

import collections
import contextlib
import dis
import functools
import types
from collections.abc import Callable, Iterator
from typing import Any, TypeVar, cast

from weir._shared import usercode

_CONTAINERS = (collections.OrderedDict, dict, list, tuple, collections.deque, set, frozenset)
_HEAP_TYPE, _IMMUTABLE_TYPE = 1 << 9, 1 << 8  # flags of a class

Function = TypeVar("Function", bound=Callable[..., object])


def per_class(function: Function) -> Function:
    """Cache a function of a class. Unlike `functools.cache`, this keeps its signature, in which mypy takes a class as unhashable."""
    return cast(Function, functools.cache(function))


def module_of(code: object) -> str:
    """Return the name of the module of a class or a function. It is empty for some classes of extensions, such as SWIG's."""
    return str(getattr(code, "__module__", ""))


@per_class
def name_of(kind: type) -> str:
    """Return the name of a class with its module."""
    return f"{module_of(kind)}.{kind.__qualname__}"


@per_class
def derives_from(kind: type, prefixes: tuple[str, ...]) -> bool:
    """Report whether the name of a class or of one of its bases has one of the prefixes."""
    return any(name_of(base).startswith(prefixes) for base in kind.__mro__)


def class_for_attribute(kind: type, name: object) -> type:
    """Return the class that decides to whom an attribute belongs.

    FSDP2 replaces the class of a module with a generated subclass. The script's attributes still belong to the original class.
    FSDP2 keeps its state under names with two leading underscores, and in the module's forward hooks.
    """
    is_sharded = len(kind.__bases__) == 2 and kind.__bases__[0].__name__ == "FSDPModule" and module_of(kind).startswith("torch.")
    return kind.__bases__[1] if is_sharded and not str(name).startswith(("__", "_forward_")) else kind


@per_class
def container_of(kind: type) -> Any:
    """Return the built-in container from which a class derives, or None."""
    return next((base for base in _CONTAINERS if issubclass(kind, base)), None)


@per_class
def native_base(kind: type) -> Any:
    """Return the nearest base of a class that is written in C. For a class without hidden state, that is `object`."""
    for base in kind.__mro__:
        is_python = base.__flags__ & _HEAP_TYPE and not base.__flags__ & _IMMUTABLE_TYPE
        has_c_methods = any(type(each) is types.MethodDescriptorType and each.__objclass__ is base for each in vars(base).values())
        if not is_python or has_c_methods or type(vars(base).get("__new__")) is types.BuiltinFunctionType:
            return base
    return object


@per_class
def slots_of(kind: type) -> dict[str, Any]:
    """Return the descriptors of the `__slots__` of a class and its bases."""
    bases = [base for base in kind.__mro__ if "__slots__" in vars(base)]
    return {name: slot for base in bases for name, slot in vars(base).items() if type(slot) is types.MemberDescriptorType}


def attributes(value: object) -> dict[str, Any]:
    """Return the attributes that an instance stores."""
    kind = type(value)
    found = {}
    if kind.__dictoffset__:
        with contextlib.suppress(AttributeError, TypeError):
            found = dict.copy(object.__getattribute__(value, "__dict__"))
    for name, slot in slots_of(kind).items():
        with contextlib.suppress(AttributeError):  # It is unset.
            found[name] = slot.__get__(value)
    return found


def code_of(kind: type) -> Iterator[types.CodeType]:
    """Yield the code of the methods that a class itself defines."""
    for member in list(vars(kind).values()):
        function = member.fset or member.fget if type(member) is property else member
        while type(function) is types.FunctionType:
            yield function.__code__
            function = vars(function).get("__wrapped__")


@per_class
def assigned_attributes(kind: type) -> frozenset[str]:
    """Return the attributes that the methods of a class assign, without those of its bases."""
    return frozenset(each.argval for code in code_of(kind) for each in dis.get_instructions(code) if each.opname == "STORE_ATTR")


@per_class
def mentioned_names(kind: type) -> frozenset[str]:
    """Return the names that a class defines or that its methods use, without those of its bases."""
    return frozenset(vars(kind)).union(*(code.co_names for code in code_of(kind)))


def is_added_by_script(kind: type, name: object) -> bool:
    """Report whether a private attribute occurs in the user's code, and in no library class from which a class derives."""
    libraries = (base for base in kind.__mro__ if not usercode.is_users(module_of(base)))
    return name in usercode.private_names() and not any(name in mentioned_names(base) for base in libraries)
