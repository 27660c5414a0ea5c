"""Compare the snapshots of two starts. They are walked side by side, so it does not matter by which name an object is reached."""

from __future__ import annotations

import collections
import itertools
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from weir.reproducible.audit.snapshot import FRAMEWORK, IGNORED, SCOPE, Checksums, Node, Snapshot
from weir.reproducible.audit.values import OPAQUE

_NUMBERS = ("builtins.NoneType", "builtins.bool", "builtins.float", "builtins.int")
_ITERATORS = ("builtins.generator", "itertools.", "builtins.enumerate", "builtins.zip", "builtins.map", "builtins.filter")
ORDER = "(the order of the data)"  # the name of a root


class Start(NamedTuple):
    """The snapshots of one start: at the loop's entry, and at the checkpoint."""

    entry: Snapshot
    later: Snapshot


class Wholes(NamedTuple):
    """The checksums that go with the snapshots of a `Start`."""

    entry: Checksums
    later: Checksums


class Place(NamedTuple):
    """The nodes at one path, in the start that saved and in the one that restored."""

    parent: Place | None
    label: str
    saved: Node | None
    restored: Node | None
    saved_entry: Node | None
    restored_entry: Node | None

    def trail(self) -> list[Place]:
        """Return the places from a root to this one."""
        places, place = [], self
        while place.parent:
            places.append(place)
            place = place.parent
        return places[::-1]

    def path(self) -> str:
        """Return the path as the script would write it. It ends at an iterator, whose insides mean nothing to the user."""
        labels = []
        for place in self.trail():
            labels.append(place.label.removeprefix(FRAMEWORK))
            if place.label == ORDER or (place.saved and place.saved.kind.startswith(_ITERATORS)):
                break
        return "".join(labels).removeprefix("__main__.").removeprefix("__mp_main__.").replace("().", ": ", 1)


def common_paths(places: Iterable[Place]) -> list[str]:
    """Return one path for each variable: that of the innermost object that holds all of its places."""
    trails: dict[tuple[str, ...], list[Place]] = {}
    for place in places:
        trail = place.trail()
        variable = tuple(each.label for each in trail[:2])
        pairs = zip(trails.get(variable, trail), trail, strict=False)
        trails[variable] = [one for one, _ in itertools.takewhile(lambda pair: pair[0].label == pair[1].label, pairs)]
    return list(dict.fromkeys(trail[-1].path() for trail in trails.values()))


def differences(saved: Start, restored: Start) -> Iterator[Place]:
    """Yield the places at which the starts differ, unless their setups already did and neither has changed the value."""
    aliases = collections.defaultdict(list)
    for place, is_lost in _places(saved, restored):
        if is_lost:
            yield place
        elif place.saved and place.restored and place.saved.memory and place.restored.memory:
            aliases[place.saved.memory].append(place)
    for places in aliases.values():
        yield from _detached(places)


def doubts(saved: Start, restored: Start, saved_wholes: Wholes, restored_wholes: Wholes) -> Iterator[tuple[Place, bool]]:
    """Yield the values that the nodes do not cover, and that are not known to be equal, with whether they are known to be lost."""
    seen = set()
    for place, is_lost in _places(saved, restored) if saved_wholes.later or restored_wholes.later else ():
        if is_lost or not place.saved or not place.restored or place.saved.address in seen or place.saved.kind in _NUMBERS:
            continue
        tables = saved_wholes.later, restored_wholes.later, saved_wholes.entry, restored_wholes.entry
        want, got, saved_entry, restored_entry = (
            node and table.get(node.address, ()) for table, node in zip(tables, place[2:], strict=True)
        )
        if want is not None and got is not None and (want == got or (want == saved_entry and got == restored_entry)):
            continue
        seen.add(place.saved.address)
        # The loop has changed the value, and nothing has restored it. A cache need not be restored.
        is_readable = all(type(each) is int for each in (want, got, saved_entry))
        yield place, is_readable and got == restored_entry and place.saved.kind != IGNORED


def _places(saved: Start, restored: Start) -> Iterator[tuple[Place, bool]]:
    """Yield the places that the starts have, and whether the value there is lost. It does not look into a lost one."""
    counterparts = counterparts_of(saved.entry, restored.entry)
    snapshots = saved.later, restored.later, saved.entry, restored.entry
    pending = collections.deque([Place(None, "", *(snapshot[0] for snapshot in snapshots))])
    seen = set()
    while pending:
        parent = pending.popleft()
        for label in _labels(parent):
            place = Place(parent, label, *(child_of(snapshot, node, label) for snapshot, node in zip(snapshots, parent[2:], strict=True)))
            want, got = place.saved, place.restored
            if want and got and (pair := counterparts.get((want.address, got.address))):
                place = place._replace(saved_entry=pair[0], restored_entry=pair[1])
            is_lost = not label.startswith(FRAMEWORK) and _is_lost(place)
            yield place, is_lost
            is_comparable = want and got and want.kind == got.kind and (want.children or got.children)
            if is_comparable and not is_lost and (id(want), id(got)) not in seen:
                seen.add((id(want), id(got)))
                pending.append(place)


def _detached(aliases: list[Place]) -> Iterator[Place]:
    """Yield the places that shared memory which the loop changes in place, and that have a copy after the restore."""
    originals = [place.restored for place in aliases if place.restored and _has_changed_in_place(place)]
    if originals:
        yield from (place for place in aliases if place.restored and place.restored.memory != originals[0].memory)


def _has_changed_in_place(place: Place) -> bool:
    now, earlier = place.saved, place.saved_entry
    return now is not None and earlier is not None and now.memory == earlier.memory and now.digest != earlier.digest


def _labels(place: Place) -> dict[str, int]:
    assert place.saved and place.restored
    if place.saved.kind == SCOPE:  # A script that works does not read a variable that it has not assigned.
        return place.saved.children
    return place.saved.children | place.restored.children


def _is_lost(place: Place) -> bool:
    want, got = place.saved, place.restored
    if any(node and node.kind == IGNORED for node in (want, got)):
        return want is not None and want.digest == OPAQUE  # The restart has only a closed file for an open one.
    if value_of(want) != value_of(got):
        return value_of(want) != value_of(place.saved_entry) or value_of(got) != value_of(place.restored_entry)
    # Of an unreadable object, it is known only whether the loop has replaced it.
    is_opaque = want is not None and want.digest == OPAQUE
    return is_opaque and not _is_same(want, place.saved_entry) and _is_same(got, place.restored_entry)


def counterparts_of(one: Snapshot, other: Snapshot) -> dict[tuple[int, int], tuple[Node, Node]]:
    """Pair the objects of two setups, by their addresses. The loop may since have given them other names."""
    pairs = {(0, 0)}
    pending = list(pairs)
    while pending:
        i, j = pending.pop()
        found = {(child, other[j].children[label]) for label, child in one[i].children.items() if label in other[j].children}
        pending += found - pairs
        pairs |= found
    # A framework's view of an object has no digest, and must not replace the audited one.
    nodes = sorted(((one[i], other[j]) for i, j in pairs), key=lambda pair: _num_audited(pair[0]))
    return {(a.address, b.address): (a, b) for a, b in nodes if a.kind not in (SCOPE, *_NUMBERS)}


def _num_audited(node: Node) -> int:
    return (node.digest is not None) + sum(not label.startswith(FRAMEWORK) for label in node.children)


def child_of(snapshot: Snapshot, node: Node | None, label: str) -> Node | None:
    return snapshot[node.children[label]] if node and label in node.children else None


def value_of(node: Node | None) -> object:
    return node and (node.kind, node.digest)


def _is_same(node: Node | None, earlier: Node | None) -> bool:
    return node is not None and earlier is not None and node.address == earlier.address
