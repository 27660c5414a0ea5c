"""Record digests of everything that the script reaches, as a graph. Checkpoints name the class `Node`."""

from __future__ import annotations

import collections
import functools
import io
import types
from collections.abc import Container, Iterator, Mapping
from typing import Any, NamedTuple

import torch

from weir.reproducible import introspection, liveness
from weir.reproducible.audit import ignored, values
from weir.reproducible.scopes import Scope

_MAX_NODES = 60_000
_MAX_SEARCHED_ITEMS = 64  # of a framework's container, which may hold the script's callbacks
_REGISTRIES = ("_buffers", "_modules", "_parameters")
_HOOKS = tuple(name for name in vars(torch.nn.Module()) if "hook" in name)

_APPLIED = types.ModuleType("applied")  # an ignored value in place of a gradient that has been used

IGNORED = "ignored"  # the kind of a value that is not compared
SCOPE = "scope"
FRAMEWORK = "~"  # precedes the label of a link that is only followed, and not compared


class Node(NamedTuple):
    kind: str
    digest: object
    address: int
    children: dict[str, int]  # indices in the snapshot, by label
    memory: int = 0  # equal for the views of one tensor or array, and for all references to one container


Snapshot = list[Node]  # Node 0 refers to the roots.


class Walk:
    """One breadth-first walk, so that its bound cuts off the most remote objects.

    Args:
        reader: Reads the values.
        trusted: The ids of objects to ignore.
        applied: The ids of the parameters whose gradients the last update has used.
        omits_dead: Whether to leave out dead variables. Only those of a save are compared.
    """

    def __init__(self, reader: values.Reader, trusted: Container[int], applied: Container[int], *, omits_dead: bool) -> None:
        self._reader = reader
        self._trusted = trusted
        self._applied = applied
        self._omits_dead = omits_dead
        self._values: list[tuple[Any, bool]] = [(None, False)]  # It keeps temporary values alive, so that no id is used twice.
        self._indices: dict[tuple[int, bool], int] = {}

    def run(self, roots: Mapping[str, object]) -> Snapshot:
        nodes = [Node(SCOPE, None, 0, {name: self._index(value, True) for name, value in roots.items()})]
        while len(nodes) < len(self._values):
            value, is_audited = self._values[len(nodes)]
            try:
                nodes.append(self._node(value, is_audited))
            except Exception:  # The audit never fails a script. For example, another thread has changed the value.
                nodes.append(Node(introspection.name_of(type(value)), values.OPAQUE, id(value), {}))
        return nodes

    def _index(self, value: object, is_audited: bool) -> int:
        key = id(value), is_audited or ignored.is_audited_anywhere(value)
        if key not in self._indices:
            self._indices[key] = len(self._values)
            self._values.append((value, key[1]))
        return self._indices[key]

    def _node(self, value: Any, is_audited: bool) -> Node:
        kind = type(value)
        if issubclass(kind, Scope):
            variables = {f".{name}": each for name, each in value.read().items()}
            dead = {label for label in variables if self._omits_dead and liveness.is_dead(value.frame, label[1:])}
            return Node(SCOPE, None, 0, {label: self._index(each, True) for label, each in variables.items() if label not in dead})
        if self._is_ignored(value):
            return Node(IGNORED, None, id(value), {})
        if kind.__module__ == "builtins" and hasattr(kind, "__length_hint__") and value.__length_hint__() == 0:
            return Node("an exhausted iterator", None, id(value), {})
        digest, links = self._reader.read(value) if is_audited else _search(value)
        if kind is types.FunctionType and ignored.is_frameworks_code(value):
            is_audited = False
        children = {}
        for label, child, is_own in *((label, child, True) for label, child in links.items()), *self._attributes(value):
            if is_own and is_audited:
                children[label] = self._index(child, True)
            elif type(child) not in values.NUMBERS and type(child) is not str:
                children[FRAMEWORK + label] = self._index(child, False)
        return Node(introspection.name_of(kind), digest, id(value), children, _memory(value) if is_audited else 0)

    def _is_ignored(self, value: Any) -> bool:
        kind = type(value)
        if kind in values.NUMBERS or kind is str or issubclass(kind, torch.Tensor):
            return False
        if kind in (io.TextIOWrapper, io.BufferedReader, io.BufferedWriter, io.BytesIO, io.StringIO) and value.closed:
            return True
        return ignored.is_ignored_class(kind) or id(value) in self._trusted or len(self._values) > _MAX_NODES

    def _attributes(self, value: Any) -> Iterator[tuple[str, object, bool]]:
        """Yield the label and the value of each attribute, and whether it is the script's."""
        kind = type(value)
        if issubclass(kind, torch.Tensor) and value.is_leaf and value.requires_grad:
            yield ".grad", _APPLIED if id(value) in self._applied else value.grad, True
        if kind in values.NUMBERS or not values.has_audited_attributes(kind):
            return
        attributes = introspection.attributes(value)
        if issubclass(kind, torch.nn.Module):
            yield from _module_members(attributes)
        if issubclass(kind, torch.optim.Optimizer) and "state" in attributes:  # The order of its entries has no effect.
            parameters = [p for group in attributes.get("param_groups", ()) for p in group["params"]]
            state = attributes.pop("state")
            yield from ((f".state[{i}]", state[p], True) for i, p in enumerate(parameters) if p in state)
            yield from ((f".state[{key!r}]", entry, True) for key, entry in state.items() if type(key) is str)
        for name, member in attributes.items():
            yield f".{name}", member, not ignored.is_frameworks_attribute(kind, str(name))
        if introspection.native_base(kind) is not kind:
            yield ".__class__", kind, True


def _memory(value: Any) -> int:
    kind = type(value)
    if kind in (torch.Tensor, torch.nn.Parameter):
        return int(value.untyped_storage().data_ptr()) if value.layout == torch.strided else 0
    if introspection.name_of(kind) == "numpy.ndarray":
        return id(value.base if type(value.base) is kind else value)
    return id(value) if issubclass(kind, (dict, list, set, collections.deque)) else 0


def _module_members(attributes: dict[str, Any]) -> Iterator[tuple[str, object, bool]]:
    """Take a module's registries out of its attributes, and yield their members under the names that the script uses."""
    for registry in _REGISTRIES:
        yield from ((f".{name}", member, True) for name, member in attributes.pop(registry, {}).items())
    for registry in _HOOKS:
        hooks = attributes.pop(registry, None)
        if isinstance(hooks, dict) and hooks:  # Its keys come from a global counter.
            own = [hook for hook in hooks.values() if callable(hook) and not _is_frameworks_hook(hook)]
            yield from ((f".{registry}[#{i}]", hook, True) for i, hook in enumerate(own))


def _is_frameworks_hook(hook: Any) -> bool:
    function = hook.__func__ if type(hook) is types.MethodType else hook
    return ignored.is_frameworks_code(function if type(function) is types.FunctionType else type(function))


def _search(value: Any) -> values.Reading:
    """Return the references of a framework's value, through which the script's objects may be found."""
    kind = type(value)
    if kind in (list, tuple) and len(value) <= _MAX_SEARCHED_ITEMS:
        return values.Reading(None, {f"[{i}]": item for i, item in enumerate(value)})
    if kind in (dict, collections.OrderedDict) and len(value) <= _MAX_SEARCHED_ITEMS:
        return values.Reading(None, {f"[#{i}]": item for i, item in enumerate(value.values())})
    is_callable = kind in (types.FunctionType, types.MethodType, functools.partial)
    return values.Reading(None, values.read_references(value).children) if is_callable else values.Reading()
