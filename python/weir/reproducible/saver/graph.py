"""Find the objects that the script reaches, and the path by which another start finds each of them again."""

from __future__ import annotations

import collections
import contextlib
import weakref
from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import PurePath
from typing import Any

import torch

from weir.reproducible import credentials
from weir.reproducible.introspection import name_of
from weir.reproducible.saver import objects, rules
from weir.reproducible.saver.rules import Form

# The items of a longer container get no nodes. Nor do those of a crowd once the graph is large: containers within containers
# that have more items in all. Such items are saved all the same. No bound applies to modules, optimizers and parameters.
_MAX_ITEMS, _MAX_NODES = 2048, 100_000
_NAME_LENGTHS = range(6, 4096)  # Such a string gets a node, because it may be a name that differs between starts.
_MAX_KEY_LENGTH = 200
_WEIGHT_HOLDERS = (torch.nn.Module, torch.nn.Parameter, torch.optim.Optimizer)

Paths = list[tuple[int, str, str]]  # for each node: the index of its parent or -1, its label, and the name of its class


class _Weak(weakref.ref[Any]):
    __slots__ = ()


def hold(value: object) -> object:
    """Refer to a value, if possible without keeping it alive: the script may rely on freeing a tensor or closing a file."""
    return _Weak(value) if type(value).__weakrefoffset__ and rules.form_of(value) is not Form.CONSTANT else value


def held(reference: Any) -> Any:
    """Return the value that was passed to `hold`, or ABSENT if it has been freed."""
    if type(reference) is not _Weak:
        return reference
    value = reference()
    return objects.Marker.ABSENT if value is None else value


@dataclass(slots=True, eq=False)
class Node:
    """One object.

    Attributes:
        is_saved: Whether it is the script's state, and not only a part of a framework's machinery.
        is_bulk: Whether it is a container whose items have no nodes.
        is_divisible: Whether its attributes are restored one by one.
        whole: The object that is restored whole or not at all, and that this one is or belongs to.
        num_peers: The product of the sizes of the containers on its path, which estimates how many objects are like it.
    """

    index: int
    parent: Node | None
    label: str
    kind: type
    form: Form
    reference: object
    children: dict[str, Node] = field(default_factory=dict)
    is_saved: bool = False
    is_bulk: bool = False
    is_divisible: bool = False
    whole: Node | None = None
    num_peers: int = 1

    @property
    def value(self) -> Any:
        return held(self.reference)

    def is_opaque(self) -> bool:
        return self.form in (Form.HANDLE, Form.NATIVE) and not self.children

    def path(self) -> str:
        return self.parent.path() + self.label if self.parent else self.label


class Graph:
    """The objects that some roots reach at one moment. The containers whose ids are in `bulk` are not entered."""

    def __init__(self, roots: Mapping[str, object], bulk: Container[int] = ()) -> None:
        self.nodes: list[Node] = []  # Each follows its parent.
        self.by_id: dict[int, Node] = {}
        self._bulk = bulk
        self._secrets = credentials.known_values()
        self._pending = collections.deque[tuple[Node, object]]()
        self._crowds = collections.deque[tuple[Node, object]]()  # They come last, so that the bound cuts off nothing else.
        self.roots = {name: self._reach(None, name, value, is_saved=True) for name, value in roots.items()}
        while self._pending or self._crowds:
            with contextlib.suppress(Exception):  # For example, another thread has changed the object.
                if self._pending:
                    self._expand(*self._pending.popleft())
                else:
                    self._expand_crowd(*self._crowds.popleft())

    def __del__(self) -> None:
        """Break the cycles among the nodes, which would keep the script's frames and tensors alive."""
        for node in self.nodes:
            node.children.clear()
            node.whole = None

    def find(self, value: object) -> Node | None:
        node = self.by_id.get(id(value))
        return node if node and node.value is value else None  # Python reuses the ids of freed objects.

    def living(self) -> Iterator[tuple[Node, Any]]:
        """Yield the nodes whose objects still exist, with those."""
        return ((node, value) for node in self.nodes if (value := node.value) is not objects.Marker.ABSENT)

    def paths(self) -> Paths:
        return [(node.parent.index if node.parent else -1, node.label, name_of(node.kind)) for node in self.nodes]

    def follow(self, paths: Paths) -> list[Node | None]:
        """Return the node at each path of another start's graph, if there is one of the same class."""
        found: list[Node | None] = []
        for parent, label, kind in paths:
            if parent < 0:
                node = self.roots.get(label)
            else:
                holder = found[parent]
                node = holder.children.get(label) if holder else None
            found.append(node if node and name_of(node.kind) == kind else None)
        return found

    def _reach(self, parent: Node | None, label: str, value: object, *, is_saved: bool, num_peers: int = 1) -> Node:
        node = self.find(value)
        if node is None:
            form = Form.HANDLE if rules.is_shared_with_threads(value) else rules.form_of(value)
            node = self.by_id[id(value)] = Node(len(self.nodes), parent, label, type(value), form, hold(value))
            self.nodes.append(node)
            node.num_peers = 1 if issubclass(node.kind, _WEIGHT_HOLDERS) else num_peers
            is_saved = is_saved or rules.is_scripts(value)
        elif node.is_saved or not is_saved:
            return node
        node.is_saved = is_saved
        node.is_divisible = node.form in (Form.OBJECT, Form.CODE) and rules.has_independent_attributes(value)
        if is_saved and not node.is_divisible:
            is_instance = node.form is Form.OBJECT and not objects.container_of(value)
            node.whole = (parent and parent.whole) or (node if is_instance else None)
        if node.form not in (Form.CONSTANT, Form.HANDLE):
            self._pending.append((node, value))
        return node

    def _expand(self, node: Node, value: Any) -> None:
        self._link(node, _attribute_links(node, value), node.num_peers)
        size = objects.size(value)
        node.is_bulk = size > 0
        if size == 0 or objects.container_of(value) in (set, frozenset):  # A set has no stable order.
            return
        if id(value) in self._bulk:
            return
        if node.num_peers * size <= _MAX_ITEMS or _holds_weights(value):
            self._enter(node, value)
        elif size <= _MAX_ITEMS:
            self._crowds.append((node, value))

    def _expand_crowd(self, node: Node, value: object) -> None:
        if len(self.nodes) <= _MAX_NODES:
            self._enter(node, value)

    def _enter(self, node: Node, container: object) -> None:
        """Give nodes to the items of a container."""
        items = list(objects.items(container))
        if issubclass(objects.container_of(container), dict):
            labelled = [(self._key_label(key, i), item) for i, (key, item) in enumerate(zip(items[::2], items[1::2], strict=True))]
        elif set(map(type, items)) <= {int, float, str}:
            node.is_bulk = len(items) > _MAX_ITEMS // 32
            return
        else:
            labelled = [(f"[{position}]", item) for position, item in enumerate(items)]
        node.is_bulk = False
        self._link(node, ((label, item, node.is_saved) for label, item in labelled), node.num_peers * len(labelled))

    def _link(self, node: Node, links: Iterator[tuple[str, object, bool]], num_peers: int) -> None:
        for label, child, is_saved in links:
            if rules.form_of(child) is Form.CONSTANT:
                if not _may_be_name(child):
                    continue
            elif not is_saved and objects.container_of(child) and objects.size(child) == 0:  # A module has a dozen of these.
                continue
            node.children[label] = self._reach(node, label, child, is_saved=is_saved, num_peers=num_peers)

    def _key_label(self, key: object, position: int) -> str:
        """Label an entry by its position if its key may differ between starts, as a path or an id does."""
        if type(key) is str and len(key) < _MAX_KEY_LENGTH and not key.startswith("/") and key not in self._secrets:
            return f"[{key!r}]"
        return f"[#{position}]"


def _attribute_links(node: Node, value: object) -> Iterator[tuple[str, object, bool]]:
    """Yield the label and the value of each attribute, and whether it is saved."""
    for name, child in objects.fixed_links(value).items():
        yield f".{name}", child, node.is_saved
    if node.form in (Form.OBJECT, Form.CODE):
        for name, child in objects.attributes(value).items():
            yield f".{name}", child, node.is_saved and rules.may_set(node.kind, name)


def _holds_weights(container: object) -> bool:
    """Report whether a container has an item that a restore must not replace by a copy."""
    return any(issubclass(kind, _WEIGHT_HOLDERS) for kind in set(map(type, objects.items(container))))


def _may_be_name(constant: object) -> bool:
    return isinstance(constant, PurePath) or (type(constant) is str and len(constant) in _NAME_LENGTHS)
