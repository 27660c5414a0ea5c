"""Turn the changes since the loop's entry into a patch. Checkpoints name the classes `Patch` and `Edit`."""

from __future__ import annotations

import types
from collections.abc import Container, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

import torch

from weir._task import randomness
from weir.reproducible import liveness
from weir.reproducible.saver import buffers, codec, objects, rules
from weir.reproducible.saver.baseline import Baseline, Change, content_of
from weir.reproducible.saver.codec import Key
from weir.reproducible.saver.graph import Graph, Node, Paths
from weir.reproducible.saver.rules import Form
from weir.reproducible.scopes import Scope

# The bounds of one value in the patch for the top of an epoch, which is made in every epoch and kept in memory.
_SMALL_BYTES, _SMALL_OBJECTS = 64 << 10, 10_000
_SMALL_TOTAL_BYTES = 8 << 20
_MAX_DEAD_BYTES = 1 << 20  # A larger tensor is not worth saving if the script can never read it, as with the last logits.


class Edit(NamedTuple):
    """Describes one change of a patch. The edits of a `group` are applied all or not at all."""

    target: Key
    group: tuple[Key, str]
    attributes: tuple[str, ...]
    has_content: bool
    is_within_object: bool


@dataclass
class Patch:
    """What turns the objects at the loop's entry into those at the save."""

    new_paths: Paths
    created: list[Key]  # the objects that the loop has created
    blanks: codec.Pickled  # for each of those, how to create it
    edits: list[Edit]
    changes: codec.Pickled  # for each of those, its attributes and its content


class Capture(codec.Context):
    """One comparison of the script's objects with the baseline.

    Args:
        baseline: The objects at the loop's entry.
        current: The objects now.
        omitted: The ids of objects that are restored in another way, with their parts.

    Attributes:
        unsaved: After `patch`, the ids of the objects whose changes it lacks, if they have any.
    """

    _max_size = float("inf")

    def __init__(self, baseline: Baseline, current: Graph, omitted: Container[int]) -> None:
        self.unsaved = {id(value) for node, value in baseline.graph.living() if node.is_opaque()}
        self._baseline = baseline
        self._current = current
        self._omitted = omitted
        self._created = dict(self._find_created())
        self._live = _live_nodes(current)
        self._memory_owners = {
            _memory_of(value): value for graph in (current, baseline.graph) for node, value in graph.living() if self._is_base(node, value)
        }
        self._contents: set[int] = set()  # the ids of the views through which the baseline's buffers are saved

    def patch(self) -> Patch:
        edits, values, targets = [], [], []
        for node, edit, change in self._edits():
            edits.append(edit)
            targets.append(node)
            values.append((change.attributes, change.content, _named_items(node.value)))
            if node.form is Form.BUFFER:
                self._contents.update(map(id, change.content if type(change.content) is list else [change.content]))
        changes = codec.dump(values, self)
        for node, (attributes, _, _), references in zip(targets, values, changes.references, strict=True):
            if references is None:
                self.unsaved.update(map(id, attributes.values() if node.is_divisible else [(node.whole or node).value]))
        blanks = codec.dump([_blank_of(node, value) for node, value in self._created.items()], self)
        return Patch(self._current.paths(), [Key(True, node.index) for node in self._created], blanks, edits, changes)

    def _find_created(self) -> Iterator[tuple[Node, Any]]:
        """Yield the new objects that a restart can overwrite in place if it has them too. The others are copied by pickle."""
        copied: set[Node] = set()
        for node, value in self._current.living():
            if self._baseline.graph.find(value) or node.form not in (Form.OBJECT, Form.RANDOM):
                continue
            if node.parent in copied or (node.form is Form.OBJECT and objects.pickles_itself(value)):
                copied.add(node)
            elif node.is_saved and objects.is_mutable(value) and not rules.is_machinery(value) and not is_omitted(node, self._omitted):
                yield node, value

    def _edits(self) -> Iterator[tuple[Node, Edit, Change]]:
        for node, change in self._baseline.changes(self._max_size):
            if not is_omitted(node, self._omitted):
                whole = Key(False, (node.whole or node).index)
                yield from _divide(node, Key(False, node.index), whole, change, is_divisible=node.is_divisible)
        for node, value in self._created.items():
            key, change = Key(True, node.index), Change(objects.attributes(value), content_of(value))
            yield from _divide(node, key, key, change, is_divisible=issubclass(node.kind, Scope))

    def key_of(self, value: object) -> Key | None:
        if node := self._baseline.graph.find(value):
            return Key(False, node.index) if has_identity(node) else None
        node = self._current.find(value)
        if node and (node in self._created or id(value) in self._omitted):
            return Key(True, node.index)
        return None

    def key_of_id(self, number: int) -> Key | None:
        node = self._baseline.graph.by_id.get(number)
        return Key(False, node.index) if node else None

    def borrow(self, value: object) -> Key:
        self.unsaved.add(id(value))
        node = self._current.find(value)
        if node is None:
            return super().borrow(value)
        holder = node.parent if node.form in (Form.CODE, Form.HANDLE, Form.NATIVE) else None
        while holder and not self._baseline.graph.find(holder.value):  # The new objects around a lambda or a file depend on it.
            self.unsaved.add(id(holder.value))
            holder = holder.parent
        return Key(True, node.index)

    def base_of(self, buffer: Any) -> Any:
        if id(buffer) in self._contents:
            return None
        base = self._memory_owners.get(_memory_of(buffer))
        return None if base is buffer else base

    def admit(self, buffer: Any) -> Any:
        node = self._current.find(buffer)
        if node and node not in self._live and buffers.num_bytes(buffer) > _MAX_DEAD_BYTES:
            raise codec.Unsavable("a dead value")
        return buffer

    def _is_base(self, node: Node, buffer: Any) -> bool:
        """Report whether a buffer covers all of its memory, and is restored, so that other buffers can be views of it."""
        if node.form is not Form.BUFFER or _memory_of(buffer) is None:
            return False
        if not self._baseline.graph.find(buffer) and (node.kind is torch.nn.Parameter or node not in self._live):
            return False
        if buffers.is_array(buffer):
            return not buffers.is_array(buffer.base) and bool(buffer.flags.c_contiguous)
        is_new_leaf = buffer.is_leaf and buffer.requires_grad and not self._baseline.graph.find(buffer)
        return not is_new_leaf and buffer.is_contiguous() and bool(buffer.nbytes == buffer.untyped_storage().nbytes())


class SmallCapture(Capture):
    """Copies the small values, such as counters and lists of scores, so that the patch stays valid while the loop continues."""

    max_objects = _SMALL_OBJECTS
    _max_size = _SMALL_BYTES

    def __init__(self, baseline: Baseline) -> None:
        super().__init__(baseline, Graph({}), ())
        self._admitted: dict[int, tuple[object, object]] = {}  # each buffer and its copy, by id
        self._num_bytes = 0

    def admit(self, buffer: Any) -> Any:
        if id(buffer) not in self._admitted:
            size = buffers.num_bytes(buffer)
            if size > _SMALL_BYTES or self._num_bytes > _SMALL_TOTAL_BYTES:
                raise codec.Unsavable("a large value")
            self._num_bytes += size
            self._admitted[id(buffer)] = buffer, buffer.detach().clone() if isinstance(buffer, torch.Tensor) else buffer
        return self._admitted[id(buffer)][1]


def is_omitted(node: Node, omitted: Container[int]) -> bool:
    """Report whether an object, or the object of which it is a part, has one of some ids."""
    part: Node | None = node
    while part and not part.is_divisible:
        if id(part.value) in omitted:
            return True
        part = part.parent
    return False


def has_identity(node: Node) -> bool:
    """Report whether a reference to an object of the baseline is better than a copy."""
    if node.form is Form.CODE:
        return not codec.has_global_name(node.value) or node.is_saved
    if not node.is_saved and (node.form is Form.CONSTANT or node.kind is tuple):
        return False
    if node.kind is str:  # Python shares equal identifiers, such as the names of attributes, between unrelated objects.
        return not node.value.isidentifier() or any(map(str.isdigit, node.value))
    return node.kind is not tuple or bool(node.value)


def _divide(node: Node, target: Key, whole: Key, change: Change, *, is_divisible: bool) -> Iterator[tuple[Node, Edit, Change]]:
    attributes = change.attributes
    if is_divisible or not target.is_new:
        separate = {name: value for name, value in attributes.items() if is_divisible or rules.is_disposable(value)}
        for name, value in separate.items():
            yield node, Edit(target, (target, name), (name,), False, False), Change({name: value})
        attributes = {name: value for name, value in attributes.items() if name not in separate}
    if attributes or change.content is not None:
        edit = Edit(target, (whole, ""), tuple(attributes), change.content is not None, node.whole is not None)
        yield node, edit, Change(attributes, change.content)


def _named_items(value: Any) -> dict[object, object]:
    """Return the entries of a dictionary that the codec must see with their keys in order to refuse them."""
    if not issubclass(type(value), dict):
        return {}
    return {key: item for key, item in dict.items(value) if rules.is_private_to_process(key, item)}


def _blank_of(node: Node, value: object) -> object:
    if issubclass(node.kind, (Scope, types.CellType)):  # Only the restart's own will do.
        return None
    return randomness.blank_of(value) if node.form is Form.RANDOM else objects.blank_of(value)


def _memory_of(buffer: Any) -> object:
    """Identify the memory of a plain tensor or array, or return None."""
    if type(buffer) in (torch.Tensor, torch.nn.Parameter):
        is_dense = buffer.layout == torch.strided and not (buffer.is_meta or buffer.is_nested or buffer.is_conj()) and buffer.numel() > 0
        return (buffer.device, buffer.dtype, buffer.untyped_storage().data_ptr()) if is_dense else None
    if type(buffer).__name__ == "ndarray" and buffer.size > 0 and not buffer.dtype.hasobject:
        return id(buffer.base if buffers.is_array(buffer.base) else buffer)
    return None


def _live_nodes(graph: Graph) -> set[Node]:
    """Return the nodes that are reachable without a dead variable."""
    live = set(graph.roots.values())
    pending = list(live)
    while pending:
        node = pending.pop()
        frame = node.value.frame if issubclass(node.kind, Scope) else None
        for label, child in node.children.items():
            if child not in live and not liveness.is_dead(frame, label[1:]):
                live.add(child)
                pending.append(child)
    return live
