"""Find what the new code of a fork sets up differently from the code that saved its checkpoint."""

from __future__ import annotations

import collections
import enum
import time
from collections.abc import Container, Iterator
from dataclasses import dataclass

from weir.reproducible.audit.compare import Place, Start, child_of, counterparts_of, value_of
from weir.reproducible.audit.snapshot import FRAMEWORK, IGNORED, SCOPE, Node

_PARAMETER = "torch.nn.parameter.Parameter"
_TENSORS = (_PARAMETER, "torch.Tensor", "torch.distributed.tensor.DTensor")
_PRINTABLE = ("builtins.NoneType", "builtins.bool", "builtins.float", "builtins.int", "builtins.range")
_CODE = (SCOPE, "builtins.function", "builtins.method", "builtins.type", "builtins.builtin_function_or_method", "abc.ABCMeta")
_MAX_SETUP_SECONDS = 86_400
_MIN_CLOCK_DIGITS = 10


class Effect(enum.Enum):
    """What a restore does to a change."""

    APPLIED = enum.auto()  # The new value stays.
    OVERWRITTEN = enum.auto()  # The loop never changed the value, but the restore brings back the old one.
    SUPERSEDED = enum.auto()  # It is only the initial value of state that the loop has changed since.
    DROPPED = enum.auto()  # The new code has no place for state that the loop has changed.
    MISFIT = enum.auto()  # Weights have another shape, name or class, or are new.


@dataclass(eq=False)
class Change:
    place: Place
    effect: Effect

    def route(self) -> list[tuple[int, str]]:
        """Return the id of each object of this start on the way to the value, with the label that leads on from it."""
        holders = ((place.parent and place.parent.restored_entry, place.label) for place in self.place.trail())
        return [(holder.address, label) for holder, label in holders if holder]

    def is_of_scheduler(self) -> bool:
        return self.place.saved_entry is not None and {".last_epoch", ".optimizer"} <= self.place.saved_entry.children.keys()

    def __str__(self) -> str:
        old, new = self.place.saved_entry, self.place.restored_entry
        path = self.place.path().replace("(the source of loop 1)", "the loop")
        if old is None or new is None:
            return f"{path} ({'new' if new else 'removed or renamed'})"
        before, after = _describe(old), _describe(new)
        is_telling = before != after and not path.startswith("the random state")
        return f"{path} (from {before} to {after})" if is_telling else path


def between(saved: Start, restored: Start) -> list[Change]:
    """Return the differences between the setups of two starts."""
    shared = {address for address, _ in counterparts_of(saved.entry, restored.entry)}
    changes = []
    for place in _differing_places(saved, restored):
        if effect := _effect(place, saved, shared):
            changes.append(Change(place, effect))
    return changes


def _differing_places(saved: Start, restored: Start) -> list[Place]:
    snapshots = saved.later, restored.later, saved.entry, restored.entry
    pending = collections.deque([Place(None, "", *(snapshot[0] for snapshot in snapshots))])
    seen = set()
    found: dict[object, Place] = {}
    while pending:
        parent = pending.popleft()
        assert parent.saved_entry and parent.restored_entry
        for label in parent.saved_entry.children | parent.restored_entry.children:
            place = Place(parent, label, *(child_of(snapshot, node, label) for snapshot, node in zip(snapshots, parent[2:], strict=True)))
            old, new = place.saved_entry, place.restored_entry
            if old and new and old.kind == new.kind and (old.children or new.children) and old.kind not in _TENSORS:
                visit = _identity(place), id(new), place.saved is None  # The first path to an object may begin with a dead variable.
                if visit not in seen:
                    seen.add(visit)
                    pending.append(place)
            elif value_of(old) != value_of(new) and not label.startswith(FRAMEWORK):
                key = id(old) if old and new and old.kind == _PARAMETER else (_identity(parent), label)  # A weight needs one name.
                if key not in found or (place.saved and not found[key].saved):
                    found[key] = place
    return list(found.values())


def _identity(place: Place) -> object:
    """Identify the saved object at a place. A tuple counts once for each holder, because a restore replaces it in each."""
    if place.parent and place.saved_entry and place.saved_entry.kind == "builtins.tuple":
        return _identity(place.parent), place.label
    return id(place.saved_entry)


def _effect(place: Place, saved: Start, shared: Container[int]) -> Effect | None:
    """Classify a difference, or return None if it does not matter. `shared` has the saved objects that both setups have."""
    old, new = place.saved_entry, place.restored_entry
    if any(node and node.kind == IGNORED for node in (old, new)) or (new and _is_clock(new)):
        return None
    if _is_misfit(place):
        return Effect.MISFIT
    if old and (new is None or (old.kind != new.kind and old.children)):
        state = list(_changed_within(old, place.saved, saved, shared))
        if state:
            return Effect.MISFIT if any(node.kind == _PARAMETER for node in state) else Effect.DROPPED
    if new is None or new.kind in _CODE or (old is None and place.saved):
        return None
    if old and old.kind == new.kind == _PARAMETER and _layout(old) != _layout(new):  # It was frozen or unfrozen.
        return Effect.OVERWRITTEN
    if place.saved and value_of(place.saved) != value_of(old):
        return Effect.SUPERSEDED
    if value_of(place.restored) == value_of(new):
        return Effect.APPLIED
    is_live = place.saved or (old is None and place.parent and place.parent.saved)
    return Effect.OVERWRITTEN if is_live and value_of(place.restored) == value_of(old) else None


def _is_misfit(place: Place) -> bool:
    old, new = place.saved_entry, place.restored_entry
    if old and new and old.kind in _TENSORS and new.kind in _TENSORS:
        is_state = old.kind == _PARAMETER or (place.saved is not None and place.saved.digest != old.digest)
        return is_state and _layout(old)[:1] != _layout(new)[:1]
    is_optimized = place.parent is not None and place.parent.label == "['params']"
    return is_optimized and any(node and node.kind in _TENSORS for node in (old, new))


def _changed_within(entry: Node, later: Node | None, start: Start, shared: Container[int]) -> Iterator[Node]:
    """Yield what the loop has changed in an object, apart from the objects within it that the new code still has."""
    pending, seen = [(entry, later)], {id(entry)}
    while pending:
        before, after = pending.pop()
        if after is None:  # The variable is dead.
            continue
        if value_of(before) != value_of(after):
            yield before
        for label, index in before.children.items():
            child = start.entry[index]
            if id(child) not in seen and (child.address not in shared or child.kind in _TENSORS or not child.children):
                seen.add(id(child))
                pending.append((child, child_of(start.later, after, label)))


def _layout(tensor: Node) -> tuple[object, ...]:
    """Return the shape of a tensor and whether it is trained, or nothing if it could not be read."""
    return tensor.digest[:2] if isinstance(tensor.digest, tuple) else ()


def _describe(node: Node) -> str:
    if node.kind in _TENSORS and _layout(node):
        return f"shape {_layout(node)[0]}"
    return str(node.digest) if node.kind in _PRINTABLE else node.kind.rpartition(".")[2]


def _is_clock(node: Node) -> bool:
    """Report whether a value of this start seems to be a reading of a clock, which differs at every start."""
    if node.kind not in ("builtins.float", "builtins.int"):
        return node.kind in ("datetime.datetime", "time.struct_time")
    text = str(node.digest)
    seconds = float(text), float(text) / 1e9
    clocks = time.time(), time.monotonic()
    return len(text) >= _MIN_CLOCK_DIGITS and any(max(now - _MAX_SETUP_SECONDS, 1) < then <= now for now in clocks for then in seconds)
