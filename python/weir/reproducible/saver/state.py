"""The state of a script: the objects that save themselves, and a patch for everything else. Checkpoints name `Saved`."""

from __future__ import annotations

import contextlib
import importlib
import itertools
import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import torch
from torch.utils.data import DataLoader, Dataset

from weir._shared import usercode
from weir.reproducible import agent, credentials, parts
from weir.reproducible.failures import RestoreError, UnsavableState
from weir.reproducible.introspection import module_of
from weir.reproducible.saver import codec, rules
from weir.reproducible.saver.baseline import Baseline
from weir.reproducible.saver.capture import Capture, Patch, SmallCapture, has_identity, is_omitted
from weir.reproducible.saver.codec import Key
from weir.reproducible.saver.graph import Graph, Node, Paths
from weir.reproducible.saver.rehearsal import Rehearsal
from weir.reproducible.saver.restore import Restore
from weir.reproducible.saver.rules import Form
from weir.reproducible.scopes import Scope

_MAX_MARKED_GENERATORS = 64  # Their states are copied before every fetch.


@dataclass
class Saved:
    entry_paths: Paths
    modules: list[str]  # those of the user that the loop has imported
    owners: list[int | str]  # the objects that save themselves, each as a node of the baseline or as the name of a root
    states: codec.Pickled  # their states
    gradients: dict[int, Any]  # by the node of a parameter
    patch: Patch
    num_attached: int = sys.maxsize  # the optimized parameters that belonged to modules; release 1.2.0 does not count them


@dataclass
class Sources:
    """The ids of the objects that the loops iterate over, and of their components."""

    replayed: set[int]  # A replay returns these to their position, so their load_state_dict must not be called.
    positioned: set[int]  # These have restored their own position, and must not be touched.


class State:
    """The objects of an outermost loop. Create it before the first iteration.

    Args:
        roots: Returns the current scopes and named objects.
    """

    def __init__(self, roots: Callable[[], Mapping[str, object]]) -> None:
        self._roots = roots
        self._entry_roots = roots()
        self._graph = Graph(self._entry_roots)
        self._parts = dict(_weight_parts(self._graph))
        self._baseline = Baseline(self._graph, {id(tensor) for part in self._parts.values() for tensor in part.tensors()})
        self._rehearsal = Rehearsal()
        self.unsaved: set[int] = set()

    def generators(self) -> dict[str, object]:
        """Return the random generators from which a loader may draw."""
        found = ((node.path(), value) for node, value in self._graph.living() if node.form is Form.RANDOM and node.is_saved)
        return dict(itertools.islice(found, _MAX_MARKED_GENERATORS))

    def objects(self) -> list[object]:
        return [value for _, value in self._graph.living()]

    def missing_roots(self, saved: Saved) -> list[str]:
        """Return the roots of an earlier start that this one lacks."""
        return [label for parent, label, _ in saved.entry_paths if parent < 0 and label not in self._entry_roots]

    def covers(self, optimizer_id: int) -> bool:
        return self._graph.by_id.get(optimizer_id) in self._parts

    def has_optimizer(self) -> bool:
        return bool(self._optimizers())

    def modules(self) -> dict[str, torch.nn.Module]:
        """Return the modules by their path, with the shortest paths first."""
        return {node.path(): node.value for node, part in self._parts.items() if isinstance(part, parts.Layer)}

    def unreadable(self, roots: Collection[str]) -> list[str]:
        """Return the paths within some roots whose changes cannot even be detected."""
        nodes = {node for name, node in self._graph.roots.items() if name in roots and not parts.is_stateful(node.value)}
        paths = [node.path() for node in nodes if node.is_opaque()]
        for node, value in self._graph.living():
            if node.parent in nodes and node.is_saved and not parts.is_stateful(value):
                nodes.add(node)
                if node.form is Form.NATIVE and not hasattr(node.kind, "__get__") and not codec.can_copy(value):
                    paths.append(node.path())
        return sorted(paths)

    def names(self) -> dict[int, str]:
        """Return the strings and paths of the script's setup, by their node."""
        secrets = credentials.known_values()
        names = {node.index: str(value) for node, value in self._graph.living() if node.form is Form.CONSTANT}
        return {number: name for number, name in names.items() if not any(secret in name for secret in secrets)}

    def names_now(self, saved: Saved) -> dict[int, str]:
        """Return the values in this start of the `names` of an earlier one."""
        entry = self._graph.follow(saved.entry_paths)
        return {i: str(node.value) for i, node in enumerate(entry) if node and node.form is Form.CONSTANT}

    def capture(self, sources: Sources, optimizers: Collection[int], *, is_accumulating: bool = False) -> Saved:
        """Return the state, without copying tensors.

        Args:
            sources: What the loops iterate over.
            optimizers: The ids of those that have updated.
            is_accumulating: Whether a backward pass has followed the last update.
        """
        roots = self._current_roots()
        states: dict[int | str, object] = {}
        essential = {self._graph.by_id[key].index: type(self._graph.by_id[key].value).__name__ for key in optimizers}
        for owner, part in self._stateful(roots, sources).items():
            try:
                states[owner] = part.state_dict()
            except Exception:  # The patch may cover the object. If not, the audit names it.
                if owner in essential or _is_driver(part):
                    raise
        pickled = codec.dump(list(states.values()), _StateContext(self._graph))
        for owner, references in zip(states, pickled.references, strict=True):
            if references is None and (owner in essential or _is_driver(roots.get(str(owner)))):
                raise UnsavableState("the state of an optimizer or a trainer cannot be pickled; keep only tensors and plain values in it")
        for key in optimizers:
            self._rehearsal.check(self._graph.by_id[key].value)
        current = Graph(roots, self._baseline.bulk())
        capture = Capture(self._baseline, current, sources.positioned)
        patch, self.unsaved = capture.patch(), capture.unsaved
        modules = [name for name in roots if name in sys.modules and name not in self._entry_roots]
        gradients = self._gradients(() if is_accumulating else optimizers)
        return Saved(self._graph.paths(), modules, list(states), pickled, gradients, patch, self._count_attached(current))

    def capture_small(self) -> Patch:
        """Return a copy of the small values that the loop has changed."""
        return SmallCapture(self._baseline).patch()

    def restore_small(self, saved: Saved, patch: Patch, rename: Callable[[Any], Any]) -> None:
        with contextlib.suppress(Exception):  # It only prepares the way to the checkpoint.
            restore = Restore(self._baseline, self._graph.follow(saved.entry_paths), rename)
            restore.apply(patch, Graph({}), is_cautious=agent.plan().get("cautious", False))

    def restore(self, saved: Saved, sources: Sources, rename: Callable[[Any], Any]) -> None:
        """Return the objects to a result of `capture`.

        Raises:
            RestoreError: A model, an optimizer or a trainer cannot be restored.
        """
        for name in saved.modules:
            with contextlib.suppress(ImportError):
                importlib.import_module(name)
        roots, entry = self._current_roots(), self._graph.follow(saved.entry_paths)
        restore = Restore(self._baseline, entry, rename)
        num_attached = min(saved.num_attached, self._count_attached(self._graph))
        # The script has run the top of an epoch on its way here.
        restore.undo_other_changes(saved.patch, lambda node: not is_omitted(node, sources.positioned))
        stateful = self._stateful(roots, sources)
        for owner, state in zip(saved.owners, restore.load(saved.states), strict=True):
            if isinstance(owner, str):
                _load(owner, stateful.get(owner), state)
            elif node := entry[owner]:
                _load(node.path(), stateful.get(node.index), state)
        for number, gradient in saved.gradients.items():
            if node := entry[number]:
                node.value.grad = parts.from_shard(gradient, node.value)
        incomplete = restore.apply(saved.patch, Graph(roots, self._baseline.bulk()), is_cautious=agent.plan().get("cautious", False))
        # load_state_dict may replace a list that others refer to. Where the patch covers all of an object, it alone decides.
        incomplete |= {node.whole for node in self._graph.nodes if _has_hidden_state(node)}
        restore.undo_other_changes(saved.patch, lambda node: node.whole is not None and node.whole not in incomplete)
        for optimizer in self._optimizers():
            optimizer.place_state()
        if self._count_attached(Graph(roots, self._baseline.bulk())) < num_attached:
            raise RestoreError("after the restore, an optimizer no longer holds the parameters of its model")

    def undo_loading(self, saved: Saved, prefix: str) -> None:
        """In the roots with a prefix, reset the numbers and strings that load_state_dict has assigned, and the loop had not."""
        restore = Restore(self._baseline, self._graph.follow(saved.entry_paths), lambda path: path)
        restore.undo_settings(saved.patch, {node for name, node in self._graph.roots.items() if name.startswith(prefix)})

    def _optimizers(self) -> list[parts.Optimizer]:
        return [part for part in self._parts.values() if isinstance(part, parts.Optimizer)]

    def _count_attached(self, graph: Graph) -> int:
        """Count the optimized parameters that the modules of a graph have now."""
        optimized = {id(parameter) for optimizer in self._optimizers() for parameter in optimizer.tensors()}
        modules = {id(value): value for node, value in graph.living() if issubclass(node.kind, torch.nn.Module)}
        pending, held = list(modules.values()), set[int]()
        while pending:
            attributes = vars(pending.pop())
            held.update(map(id, attributes.get("_parameters", {}).values()))
            children = {
                id(child): child for child in attributes.get("_modules", {}).values() if child is not None and id(child) not in modules
            }
            modules |= children
            pending += children.values()
        return len(optimized & held)

    def _current_roots(self) -> dict[str, object]:
        """Return the roots, in which a scope that existed at the loop's entry is the same object as then."""
        roots = dict(self._roots())
        for name, earlier in self._entry_roots.items():
            current = roots.get(name)
            if isinstance(current, Scope) and isinstance(earlier, Scope) and earlier.is_same(current):
                roots[name] = earlier
        return roots

    def _stateful(self, roots: Mapping[str, Any], sources: Sources) -> dict[int | str, parts.Stateful]:
        found: dict[int | str, Any] = {node.index: part for node, part in self._parts.items()}
        found |= {node.index: value for node, value in self._graph.living() if node.parent and _saves_itself(node, value)}
        found |= {name: value for name, value in roots.items() if parts.is_stateful(value) and not _has_weights(value)}
        return {owner: part for owner, part in found.items() if id(part) not in sources.replayed}

    def _gradients(self, optimizers: Collection[int]) -> dict[int, object]:
        """Return the gradients that an update may still apply. A script's only optimizer has just applied its own."""
        applied = {id(p) for key in optimizers for p in self._parts[self._graph.by_id[key]].tensors()} if len(optimizers) == 1 else ()
        tensors = ((node, value) for node, value in self._graph.living() if issubclass(node.kind, torch.Tensor))
        return {node.index: parts.to_shard(t.grad) for node, t in tensors if id(t) not in applied and t.is_leaf and t.grad is not None}


class _StateContext(codec.Context):
    """Copies the data of a state_dict, which must not share containers with the object that loads it."""

    def __init__(self, graph: Graph) -> None:
        self._graph = graph

    def key_of(self, value: object) -> Key | None:
        node = self._graph.find(value)
        if node is None or not has_identity(node):
            return None
        is_data = node.form in (Form.BUFFER, Form.OBJECT, Form.RANDOM) and not parts.is_stateful(value) and not rules.is_machinery(value)
        return None if is_data and node.kind is not torch.nn.Parameter else Key(False, node.index)


def _weight_parts(graph: Graph) -> Iterator[tuple[Node, parts.Layer | parts.Optimizer]]:
    for node, value in graph.living():
        with contextlib.suppress(AttributeError):  # A wrapper may not have called the constructor of its base class.
            if issubclass(node.kind, torch.nn.Module):
                yield node, parts.Layer(value)
            elif issubclass(node.kind, torch.optim.Optimizer):
                yield node, parts.Optimizer(value)


def _has_hidden_state(node: Node) -> bool:
    """Report whether a patch may not cover an object. A reader may note a position to which it will skip."""
    is_reader = parts.is_stateful(node.value) and hasattr(node.kind, "__iter__")
    return is_reader or node.is_opaque() or rules.is_machinery(node.value)


def _has_weights(value: object) -> bool:
    return issubclass(type(value), (torch.nn.Module, torch.optim.Optimizer))


def _saves_itself(node: Node, value: object) -> bool:
    """Report whether to call an object's state_dict. Within a library's objects, that call may have any effect."""
    if not node.is_saved or not parts.is_stateful(value) or _has_weights(value) or rules.is_machinery(value):
        return False
    is_within_library = node.whole is not None and node.whole is not node and not usercode.is_users(module_of(node.whole.kind))
    return not is_within_library and not issubclass(node.kind, (DataLoader, Dataset))


def _is_driver(part: object) -> bool:
    return module_of(type(part)) in ("weir.reproducible.lightning", "weir.reproducible.trainer")


def _load(name: str, part: parts.Stateful | None, state: object) -> None:
    if part is None or state is None:
        return
    try:
        part.load_state_dict(state)
    except Exception as error:
        if _is_driver(part) or isinstance(part, (parts.Layer, parts.Optimizer)):
            raise RestoreError(f"cannot restore {name}: {error}; build it in the same way at every start") from error
