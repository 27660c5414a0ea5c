"""Remember the script's objects as they were when the outermost loop began, and find what has changed since."""

from __future__ import annotations

from collections.abc import Container, Iterator
from dataclasses import dataclass, field
from typing import Any

from weir._task import randomness
from weir.reproducible.saver import buffers, objects, rules
from weir.reproducible.saver.graph import Graph, Node, held, hold
from weir.reproducible.saver.objects import Marker
from weir.reproducible.saver.rules import Form

_BYTES_PER_ITEM = 16


@dataclass
class Change:
    """New values for some attributes of an object, and its new items or bytes unless `content` is None."""

    attributes: dict[str, Any] = field(default_factory=dict)
    content: Any = None

    def apply_content(self, target: object) -> None:
        if self.content is None:
            return
        match rules.form_of(target):
            case Form.BUFFER:
                buffers.overwrite(target, self.content)
            case Form.RANDOM:
                randomness.set_state(target, self.content)
            case _:
                objects.set_items(target, self.content)


def content_of(value: object) -> object:
    """Return what an object holds apart from its attributes, or None."""
    match rules.form_of(value):
        case Form.BUFFER:
            return buffers.content(value)
        case Form.RANDOM:
            return randomness.get_state(value)
    return list(objects.items(value)) if objects.container_of(value) else None


class Baseline:
    """The state of the objects in a graph. It omits the tensors whose ids are in `weights`, which are always saved."""

    def __init__(self, graph: Graph, weights: Container[int]) -> None:
        self.graph = graph
        self._attributes: dict[Node, dict[str, object]] = {}
        self._items: dict[Node, list[object]] = {}
        self._checksums: dict[Node, int | None] = {}
        for node, value in graph.living():
            if not node.is_saved or id(value) in weights or not objects.is_mutable(value):
                continue
            is_view = buffers.is_array(value) and buffers.is_array(value.base)  # Its base has a node.
            if node.form in (Form.OBJECT, Form.CODE):
                self._attributes[node] = {name: hold(member) for name, member in _attributes(node, value).items()}
            if node.is_bulk or (node.form is Form.BUFFER and not is_view):
                self._checksums[node] = buffers.checksum(value, _Living(graph))
            elif node.form is Form.OBJECT and objects.container_of(value):
                self._items[node] = list(map(hold, objects.items(value)))

    def changes(self, max_size: float = float("inf")) -> Iterator[tuple[Node, Change]]:
        """Yield the objects that have changed. Buffers and long containers above `max_size` bytes are not examined."""
        for node, value in self.graph.living():
            change = Change(self._changed_attributes(node, value))
            if self._has_other_content(node, value, max_size):
                change.content = content_of(value)
            if change.attributes or change.content is not None:
                yield node, change

    def reverse(self, node: Node, change: Change) -> Change:
        """Return the change that undoes another, as far as the earlier values still exist."""
        earlier = self._attributes.get(node, {})
        values = {name: held(earlier.get(name, Marker.ABSENT)) for name in change.attributes}
        reverse = Change({name: value for name, value in values.items() if value is not Marker.ABSENT or name not in earlier})
        if change.content is not None and node in self._items:
            items = list(map(held, self._items[node]))
            reverse.content = None if any(item is Marker.ABSENT for item in items) else items
        return reverse

    def bulk(self) -> set[int]:
        """Return the ids of the containers whose items have no nodes."""
        return {id(value) for node, value in self.graph.living() if node.is_bulk}

    def within_bulk(self, wanted: set[int]) -> set[int]:
        """Return those of the wanted ids whose objects are within such a container."""
        readable = [node for node, checksum in self._checksums.items() if node.is_bulk and checksum is not None]
        return set[int]().union(*(buffers.find_within(node.value, _Living(self.graph), wanted) for node in readable if wanted))

    def _changed_attributes(self, node: Node, value: object) -> dict[str, Any]:
        earlier = self._attributes.get(node)
        if earlier is None:
            return {}
        current = _attributes(node, value)
        changed = {name: member for name, member in current.items() if name not in earlier or not _is_same(earlier[name], member)}
        return changed | {name: Marker.ABSENT for name in earlier if name not in current}

    def _has_other_content(self, node: Node, value: object, max_size: float) -> bool:
        if node in self._items:
            earlier, current = self._items[node], list(objects.items(value))
            return len(earlier) != len(current) or not all(map(_is_same, earlier, current))
        if node in self._checksums:
            size = _BYTES_PER_ITEM * objects.size(value) if node.is_bulk else buffers.num_bytes(value)
            return size <= max_size and buffers.checksum(value, _Living(self.graph)) != self._checksums[node]
        return node.form is Form.RANDOM and node.is_saved


class _Living:
    """The ids of the objects of a graph that still exist."""

    def __init__(self, graph: Graph) -> None:
        self._nodes = graph.by_id

    def __contains__(self, key: Any) -> bool:
        return key in self._nodes and self._nodes[key].value is not Marker.ABSENT


def _attributes(node: Node, value: object) -> dict[str, Any]:
    return {name: member for name, member in objects.attributes(value).items() if rules.may_set(node.kind, name)}


def _is_same(reference: object, value: object) -> bool:
    return held(reference) is value or (type(value) is str and type(reference) is str and value == reference)
