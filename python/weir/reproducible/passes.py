"""Find the state within the running iterator of a loop, to which no variable refers.

A replay returns that iterator to its position, but runs before the restore. A dataset that samples from a replay buffer when
its pass begins would therefore continue with a sample of the initial buffer.
"""

from __future__ import annotations

import gc
import sys
import types
from collections.abc import Iterator
from typing import Any

from weir.reproducible import introspection
from weir.reproducible.scopes import Locals

_MAX_OBJECTS, _MAX_LISTED = 200, 16
# Their generators only pass items on, or depend on nothing that a loop changes.
_PLUMBING = frozenset({"datasets", "torch", "torchdata", "tqdm", "weir", *sys.stdlib_module_names} - {"__main__"})


def variables(iterator: object) -> dict[str, object]:
    """Return the variables of the suspended generators within an iterator, and the batches that it has fetched ahead."""
    found: dict[str, object] = {}
    for each in _within(iterator):
        if type(each).__name__ == "_PrefetchDataFetcher":
            found["(the batches fetched ahead)"] = vars(each).get("batches")
        frame = each.gi_frame if type(each) is types.GeneratorType and not each.gi_running else None
        if frame and str(frame.f_globals.get("__name__")).partition(".")[0] not in _PLUMBING:
            data = {name for name, value in Locals(frame).read().items() if not _is_iterator(value)}
            found[f"{each.__qualname__} {len(found) + 1}()"] = Locals(frame, data.__contains__)
    return found


def orders(iterator: object) -> list[object]:
    """Return the lists over which an iterator runs, such as the indices that a sampler has drawn."""
    return [gc.get_referents(each) for each in _within(iterator) if type(each) is type(iter([]))]


def _within(iterator: object) -> Iterator[Any]:
    """Yield an iterator, and those from which it draws."""
    found = {id(iterator): iterator}
    pending = [iterator]
    while pending and len(found) < _MAX_OBJECTS:
        current = pending.pop()
        yield current
        for member in _members(current):
            is_short = type(member) in (list, tuple) and len(member) <= _MAX_LISTED
            for each in filter(_is_iterator, member if is_short else [member]):
                if id(each) not in found:
                    found[id(each)] = each
                    pending.append(each)


def _members(iterator: Any) -> list[Any]:
    if type(iterator) is types.GeneratorType:
        return gc.get_referents(iterator, iterator.gi_frame)
    is_python = introspection.native_base(type(iterator)) is object
    return list(introspection.attributes(iterator).values()) if is_python else gc.get_referents(iterator)


def _is_iterator(value: object) -> bool:
    return hasattr(type(value), "__next__") or type(value).__name__ == "_IterableDatasetFetcher"
