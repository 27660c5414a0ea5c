"""Record digests of everything that the script reaches, as a graph. Checkpoints name the class `Node`."""

from __future__ import annotations

import collections
import functools
import gc
import io
import types
from collections.abc import Container, Iterator, Mapping
from typing import Any, NamedTuple

import torch

from weir._shared import usercode
from weir.reproducible import introspection, liveness
from weir.reproducible.audit import ignored, installed, summary, values
from weir.reproducible.scopes import Scope

_MAX_CROWD_NODES, _MAX_NODES = 60_000, 500_000  # Beyond the first, only objects outside crowds are visited.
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

Checksums = dict[int, int | None]
"""For the values that the nodes do not cover, by address: a checksum of the whole value, or None if it cannot be read."""


class _Visit(NamedTuple):
    value: Any  # It keeps a temporary value alive, so that no id is used twice.
    is_audited: bool
    num_peers: int  # the product of the sizes of the containers on its path
    crowd: object  # the outermost of those at which that product exceeds what is visited of one container, or None


class Walk:
    """One breadth-first walk. It enters crowds last, so that its bound cuts off only their items, which a checksum then covers.

    Args:
        reader: Reads the values.
        trusted: The ids of objects to ignore.
        applied: The ids of the parameters whose gradients the last update has used.
        omits_dead: Whether to leave out dead variables. Only those of a save are compared.

    Attributes:
        checksums: Those of the last `run`.
        packages: The top-level packages of the objects that it has audited.
    """

    def __init__(self, reader: values.Reader, trusted: Container[int], applied: Container[int], *, omits_dead: bool) -> None:
        self.checksums: Checksums = {}
        self.packages: set[str] = set()
        self._reader = reader
        self._trusted = trusted
        self._applied = applied
        self._omits_dead = omits_dead
        self._visits = [_Visit(None, False, 1, None)]
        self._indices: dict[tuple[int, bool], int] = {}
        self._pending, self._crowded = collections.deque[int](), collections.deque[int]()
        self._uncovered: dict[int, object] = {}  # by id

    def run(self, roots: Mapping[str, object]) -> Snapshot:
        nodes = {0: Node(SCOPE, None, 0, {name: self._index(_Visit(value, True, 1, None)) for name, value in roots.items()})}
        while self._pending or self._crowded:
            index = (self._pending or self._crowded).popleft()
            visit = self._visits[index]
            try:
                nodes[index] = self._node(visit)
            except Exception:  # The audit never fails a script. For example, another thread has changed the value.
                nodes[index] = Node(introspection.name_of(type(visit.value)), values.OPAQUE, id(visit.value), {})
                self._note_unreadable(visit)
        self.checksums |= {key: summary.of(value, self._reader, self._trusted) for key, value in self._uncovered.items()}
        return [nodes[index] for index in range(len(nodes))]

    def _index(self, visit: _Visit) -> int:
        key = id(visit.value), visit.is_audited or ignored.is_audited_anywhere(visit.value)
        if key not in self._indices:
            if issubclass(type(visit.value), (torch.nn.Module, torch.optim.Optimizer)):
                visit = visit._replace(num_peers=1, crowd=None)
            self._indices[key] = len(self._visits)
            self._visits.append(visit._replace(is_audited=key[1]))
            (self._pending if visit.crowd is None else self._crowded).append(self._indices[key])
        return self._indices[key]

    def _node(self, visit: _Visit) -> Node:
        value, is_audited, num_peers, crowd = visit
        kind = type(value)
        if issubclass(kind, Scope):
            variables = {f".{name}": each for name, each in value.read().items()}
            live = {label: each for label, each in variables.items() if not (self._omits_dead and liveness.is_dead(value.frame, label[1:]))}
            return Node(SCOPE, None, 0, {label: self._index(_Visit(each, True, 1, None)) for label, each in live.items()})
        if is_audited:
            self.packages.add(installed.package_of(value))
        if self._is_skipped(visit):
            return Node(IGNORED, None, id(value), {})
        if introspection.module_of(kind) == "builtins" and hasattr(kind, "__length_hint__") and value.__length_hint__() == 0:
            return Node("an exhausted iterator", None, id(value), {})
        digest, links, is_sample = self._reader.read(value) if is_audited else _search(value)
        if is_sample:
            self._note_uncovered(visit)
        elif digest == values.OPAQUE and not ignored.is_stateless(kind):
            self.checksums[id(value)] = summary.of_pickle(value)
        if kind is types.FunctionType and ignored.is_frameworks_code(value):
            is_audited = False
        if is_audited and introspection.container_of(kind):
            num_peers *= max(len(links), 1)
            if crowd is None and (is_sample or num_peers > values.MAX_VISITED_ITEMS):
                crowd = value
        children = {}
        for label, child, is_own in *((label, child, True) for label, child in links.items()), *self._attributes(value):
            if is_own and is_audited:
                children[label] = self._index(_Visit(child, True, num_peers, crowd))
            elif type(child) not in values.NUMBERS and type(child) is not str:
                children[FRAMEWORK + label] = self._index(_Visit(child, False, num_peers, crowd))
        return Node(introspection.name_of(kind), digest, id(value), children, _memory(value) if is_audited else 0)

    def _note_uncovered(self, visit: _Visit) -> None:
        whole = visit.value if visit.crowd is None else visit.crowd
        self._uncovered[id(whole)] = whole

    def _note_unreadable(self, visit: _Visit) -> None:
        if visit.is_audited:
            self.checksums[id(visit.value)] = None

    def _is_skipped(self, visit: _Visit) -> bool:
        """Report whether a value gets no digest, and note any state that is then not compared."""
        value, kind = visit.value, type(visit.value)
        if kind in values.NUMBERS or kind is str or issubclass(kind, torch.Tensor):
            return False
        if id(value) in self._trusted:
            return True
        if kind in (io.TextIOWrapper, io.BufferedReader, io.BufferedWriter, io.BytesIO, io.StringIO) and value.closed:
            return True
        if ignored.is_remote(value):
            self._note_unreadable(visit)
        elif visit.is_audited and (results := _cached_containers(value)):
            self.checksums[id(value)] = summary.of(results, self._reader)
        if ignored.is_ignored_class(kind):
            return True
        if visit.crowd is not None and len(self._visits) > _MAX_CROWD_NODES:
            self._note_uncovered(visit)
            return True
        if len(self._visits) > _MAX_NODES:
            self._note_unreadable(visit)
            return True
        return False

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


def _cached_containers(value: Any) -> list[object]:
    """Return the results in an lru_cache of the script that it may have changed since they were computed."""
    if introspection.name_of(type(value)) != "functools._lru_cache_wrapper" or ignored.is_stateless_package(
        installed.package_of(value.__wrapped__)
    ):
        return []
    attributes, held = vars(value), gc.get_referents(value)
    if value.cache_parameters()["maxsize"] is None:  # Only such a cache keeps its results in a dictionary.
        held = [result for each in held if type(each) is dict and each is not attributes for result in each.values()]
    mutable = (list, set, collections.deque, dict)
    return [
        each
        for each in held
        if each is not attributes and (issubclass(type(each), mutable) or usercode.is_users(introspection.module_of(type(each))))
    ]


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
