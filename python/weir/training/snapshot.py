"""Record what a module and its code keep in Python objects, and undo the changes that calls make to it."""

from __future__ import annotations

import collections
import operator
import types
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import torch

from weir._shared import usercode
from weir._task import randomness

_MAX_COPIED_BYTES = 1 << 20  # the limit for one tensor
_ABSENT = object()
_DICTIONARIES = (dict, collections.OrderedDict, collections.defaultdict)
_COLLECTIONS = (list, set, collections.deque)
_SCALARS = frozenset({bool, int, float, str, bytes, type(None)})


@dataclass
class _Place:
    """A mutable object. `changes` names the parts of it that differ from the snapshot."""

    changes: Callable[[], list[str]]
    restore: Callable[[], Any]


class Snapshot:
    """The attributes of a module, the globals of the user's files, and the containers and objects that they refer to.

    It omits the objects of libraries other than modules, because they may depend on state that cannot be restored with them.
    """

    def __init__(self, module: torch.nn.Module, omitted: Iterable[torch.Tensor]) -> None:
        files = {name: file for name, file in usercode.modules().items() if name not in ("__main__", "__mp_main__")}  # Those are Weir's.
        self._files = set(files)
        self._places: list[_Place] = []
        self._empty: dict[str, Any] = {}  # Most containers of a module are empty, and need no place.
        seen: dict[int, Any] = {id(tensor): tensor for tensor in omitted}  # The values keep the ids from being reused.
        pending = collections.deque[tuple[str, Any]]([("self", module), *files.items()])
        while pending:
            name, value = pending.popleft()
            if type(value) not in _SCALARS and id(value) not in seen:
                seen[id(value)] = value
                pending += self._record(name, value)

    def changes(self) -> list[str]:
        """Return the names of what has changed."""
        filled = [name for name, container in self._empty.items() if container]
        return filled + [name for place in self._places for name in place.changes()]

    def restore(self) -> None:
        """Undo the changes."""
        for container in filter(None, self._empty.values()):
            container.clear()
        for place in self._places:
            if place.changes():
                place.restore()

    def _record(self, name: str, value: Any) -> Iterator[tuple[str, Any]]:
        """Record an object, and yield those that it refers to."""
        kind = type(value)  # isinstance would run the code of proxies.
        if issubclass(kind, torch.Tensor):
            self._record_tensor(name, value)
        elif randomness.is_generator(value):
            state, digest = randomness.get_state(value), randomness.digest(value)
            self._add(name, lambda: digest != randomness.digest(value), lambda: randomness.set_state(value, state))
        elif kind in _DICTIONARIES + _COLLECTIONS and not value and name not in self._empty:
            self._empty[name] = value
        elif kind in _DICTIONARIES:
            yield from self._record_entries(value, lambda key: f"{name}[{key!r}]", value.__setitem__, value.__delitem__)
        elif kind in _COLLECTIONS:
            items, refill = list(value), value.update if kind is set else value.extend
            self._add(name, lambda: not _are_identical(items, value), lambda: (value.clear(), refill(items)))
            yield from ((f"{name}[{index}]", item) for index, item in enumerate(items))
        elif issubclass(kind, tuple):
            yield from ((f"{name}[{index}]", item) for index, item in enumerate(value))
        elif issubclass(kind, type) and value.__module__ in self._files:
            put, delete = types.MethodType(type.__setattr__, value), types.MethodType(type.__delattr__, value)
            yield from self._record_entries(vars(value), lambda key: f"{name}.{key}", put, delete)
        elif self._has_own_attributes(value):
            if issubclass(kind, torch.nn.Module):  # This names a submodule as the user does.
                yield from ((f"{name}.{key}", child) for key, child in value._modules.items())
            attributes = vars(value)
            yield from self._record_entries(attributes, lambda key: f"{name}.{key}", attributes.__setitem__, attributes.__delitem__)

    def _has_own_attributes(self, value: Any) -> bool:
        kind = type(value)
        if kind is types.ModuleType:
            return value.__name__ in self._files
        if issubclass(kind, torch.nn.Module | types.SimpleNamespace):
            return True
        return kind.__module__ in self._files and type(getattr(value, "__dict__", None)) is dict

    def _add(self, name: str, has_changed: Callable[[], bool], restore: Callable[[], Any]) -> None:
        self._places.append(_Place(lambda: [name] if has_changed() else [], restore))

    def _record_tensor(self, name: str, tensor: torch.Tensor) -> None:
        is_plain = type(tensor) is torch.Tensor and tensor.layout is torch.strided and not tensor.is_inference()
        if not is_plain or tensor.is_meta or not tensor.is_contiguous() or tensor.nbytes > _MAX_COPIED_BYTES:
            return
        content, version = tensor.detach().clone(), tensor._version

        def restore() -> None:
            nonlocal version
            if tensor.grad_fn is not None:
                tensor.detach_()
            tensor.detach().resize_as_(content).copy_(content)
            version = tensor._version

        self._add(name, lambda: tensor._version != version, restore)

    def _record_entries(
        self, entries: Mapping[Any, Any], name_of: Callable[[Any], str], put: Callable[[Any, Any], None], delete: Callable[[Any], None]
    ) -> Iterator[tuple[str, Any]]:
        before = dict(entries)

        def changed() -> list[Any]:
            if _are_identical(before, entries) and _are_identical(before.values(), entries.values()):
                return []
            return [key for key in {**before, **entries} if before.get(key, _ABSENT) is not entries.get(key, _ABSENT)]

        def restore() -> None:
            for key in changed():
                if key in before:
                    put(key, before[key])
                else:
                    delete(key)

        self._places.append(_Place(lambda: [name_of(key) for key in changed()], restore))
        for key, item in before.items():
            is_special = isinstance(key, str) and key.startswith("__")  # such as __builtins__
            if not is_special and type(item) not in _SCALARS:
                yield name_of(key), item


def _are_identical(items: Collection[Any], container: Collection[Any]) -> bool:
    return len(items) == len(container) and all(map(operator.is_, items, container))
