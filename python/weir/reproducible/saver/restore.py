"""Apply a patch to the objects of a restart. What does not fit is left out, for the audit to name."""

from __future__ import annotations

import collections
import contextlib
from collections.abc import Callable, Container
from typing import Any

from weir.reproducible.saver import codec, objects
from weir.reproducible.saver.baseline import Baseline, Change
from weir.reproducible.saver.capture import Patch
from weir.reproducible.saver.codec import Key
from weir.reproducible.saver.graph import Graph, Node
from weir.reproducible.saver.objects import Marker


class _Missing:
    """Stands for an object that the restart lacks, while a value that will be discarded is unpickled."""

    def __getattr__(self, name: str) -> _Missing:
        return self

    def __call__(self, *arguments: object) -> _Missing:
        return self


class Restore:
    """One application of a patch.

    Args:
        baseline: The restart's objects at the loop's entry.
        entry: For each node of the saved baseline, that of `baseline`.
        rename: Adapts a saved path to this start.
    """

    def __init__(self, baseline: Baseline, entry: list[Node | None], rename: Callable[[Any], Any]) -> None:
        self._baseline = baseline
        self._entry = entry
        self._rename = rename
        self.objects = {Key(False, i): node.value for i, node in enumerate(entry) if node and node.value is not Marker.ABSENT}

    def load(self, pickled: codec.Pickled) -> list[Any]:
        """Return the values, with None for those that were left out or refer to a missing object."""
        values = codec.load(pickled, lambda key: self.objects.get(key, _Missing()), self._rename)
        return [value if self.objects.keys() >= (keys or set()) else None for value, keys in zip(values, pickled.references, strict=True)]

    def undo_other_changes(self, patch: Patch, selects: Callable[[Node], bool]) -> None:
        """Undo the changes to some objects wherever the patch expects the initial value."""
        edits = [(self._entry[edit.target.number], edit) for edit in patch.edits if not edit.target.is_new]
        assigned = {(node, name) for node, edit in edits for name in edit.attributes}
        filled = {node for node, edit in edits if edit.has_content}
        for node, change in list(self._baseline.changes(max_size=0)):
            if not selects(node):
                continue
            reverse = self._baseline.reverse(node, change)
            objects.set_attributes(node.value, {name: value for name, value in reverse.attributes.items() if (node, name) not in assigned})
            if node not in filled:
                reverse.apply_content(node.value)

    def undo_settings(self, patch: Patch, nodes: Container[Node]) -> None:
        """Do what `undo_other_changes` does, but only for the attributes whose initial values are numbers or strings."""
        assigned = {(self._entry[edit.target.number], name) for edit in patch.edits if not edit.target.is_new for name in edit.attributes}
        for node, change in list(self._baseline.changes(max_size=0)):
            if node in nodes:
                initial = self._baseline.reverse(node, change).attributes
                names = [name for name in initial if (node, name) not in assigned and type(initial[name]) in (bool, int, float, str)]
                objects.set_attributes(node.value, {name: initial[name] for name in names})

    def apply(self, patch: Patch, current: Graph, *, is_cautious: bool) -> set[Node | None]:
        """Apply every complete group of edits, and return the objects of the baseline that had another.

        With `is_cautious`, ordinary objects are left as they are.
        """
        self._match(patch, current)
        self._create(patch)
        failed = self._failed_groups(patch, is_cautious=is_cautious)
        edits = zip(patch.edits, self.load(patch.changes), strict=True)
        changes = [(edit.target, Change(*value[:2])) for edit, value in edits if edit.group not in failed]
        for key, change in changes:
            with contextlib.suppress(Exception):
                objects.set_attributes(self.objects[key], change.attributes)
        for key, change in changes:  # The keys of a dictionary need their attributes before they are hashed.
            with contextlib.suppress(Exception):
                change.apply_content(self.objects[key])
        return {self._entry[key.number] for key, _ in failed if not key.is_new}

    def _match(self, patch: Patch, current: Graph) -> None:
        """Find the objects that the restart has created again. They are reused, because running code may refer to them."""
        matches: dict[int, tuple[Key, object]] = {}
        for number, node in enumerate(current.follow(patch.new_paths)):
            if node and node.value is not Marker.ABSENT and not self._baseline.graph.find(node.value):
                matches.setdefault(id(node.value), (Key(True, number), node.value))
        records = self._baseline.within_bulk(set(matches))  # They have no nodes, but are not new.
        self.objects.update(match for address, match in matches.items() if address not in records)

    def _create(self, patch: Patch) -> None:
        for key, blank in zip(patch.created, self.load(patch.blanks), strict=True):
            if blank and key not in self.objects:
                function, arguments = blank
                with contextlib.suppress(Exception):  # Its class is missing.
                    self.objects[key] = function(*arguments)

    def _failed_groups(self, patch: Patch, *, is_cautious: bool) -> set[tuple[Key, str]]:
        """Return the groups with an edit that cannot be applied, or that needs a new object with such an edit."""
        pending = []
        dependents = collections.defaultdict(list)
        for edit, references in zip(patch.edits, patch.changes.references, strict=True):
            is_complete = references is not None and all(key in self.objects for key in (edit.target, *references))
            if not is_complete or (is_cautious and edit.is_within_object):
                pending.append(edit.group)
            for key in references or ():
                if key.is_new:
                    dependents[key, ""].append(edit.group)
        failed = set()
        while pending:
            group = pending.pop()
            failed.add(group)
            pending += dependents.pop(group, ())
        return failed
