"""Save and restore the plain variables that a loop changes, such as a step counter or the best score so far."""

from __future__ import annotations

import collections
import sys
import weakref
import zlib
from collections.abc import Callable, Hashable, Iterable
from pathlib import PurePath
from typing import Any

import torch

from weir.reproducible import fingerprint
from weir.reproducible.scopes import Scope

_SCALARS = (type(None), bool, int, float, complex, str, bytes, range, torch.Size)
_MAPPINGS = (dict, collections.OrderedDict, collections.defaultdict, collections.Counter)
_COLLECTIONS = (list, tuple, set, frozenset, collections.deque)
# A script may hold its dataset in a variable. Beyond these sizes, a value is compared by identity instead of content.
_MAX_ITEMS, _MAX_BYTES, _MAX_DEPTH = 256, 64 << 20, 8
# A small result of the last forward pass may be a loss or a recurrent state. A large one is taken to be an activation.
_MAX_ACTIVATION_BYTES = 16 << 20

Saved = dict[str, tuple[object, bool]]  # each value, and whether it was changed in place


class Variables:
    """The variables of a module or the attributes of an object, compared with their values at the start of a loop."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        # The object that each variable referred to, and its signature. A variable without a signature counts as changed.
        self._objects = {name: _reference(value) for name, value in self.values().items()}
        self._signatures = {name: _signature(value) for name, value in self.values().items()}

    def values(self) -> dict[str, Any]:
        """Return the current values, whether they are plain or not."""
        return self._scope.read()

    def rebound(self) -> dict[str, Any]:
        """Return the variables that are new, or refer to another object."""
        return {name: value for name, value in self.values().items() if not self.existed(name) or self._objects[name]() is not value}

    def existed(self, name: str) -> bool:
        """Report whether a variable was defined at the start of the loop."""
        return name in self._objects

    def mark_changed(self, selects: Callable[[Any], bool]) -> None:
        """Save some values from now on, whether or not they change."""
        for name, value in self.values().items():
            if selects(value):
                self._signatures[name] = None
                self._objects.pop(name, None)

    def numbers(self) -> Saved:
        """Return the part of `state_dict` that is cheap to keep while the loop continues."""
        return {name: (value, False) for name, value in self.rebound().items() if is_scalar(value)}

    def state_dict(self) -> Saved:
        changed, rebound = {}, self.rebound()
        for name, value in self.values().items():
            signature = _signature(value)
            if signature is not None and signature != self._signatures.get(name):
                changed[name] = value, name not in rebound
        return changed

    def load_state_dict(self, saved: Saved) -> None:
        current = self.values()
        # On its way to the checkpoint, the script may have changed a value that had returned to its initial one by then.
        initial = {name: self._objects[name]() for name in self.numbers() if self.existed(name)}
        rebound = {name: value for name, value in initial.items() if is_scalar(value)}
        for name, (value, in_place) in saved.items():
            if not (in_place and _overwrite(current.get(name), value)):
                rebound[name] = value
            self._signatures[name] = None  # It belongs to all later checkpoints too.
        self._scope.write(rebound)


def is_scalar(value: object) -> bool:
    """Report whether a value is a number, a string or a path, which cannot change in place."""
    kind, numpy = type(value), sys.modules.get("numpy")
    return kind in _SCALARS or issubclass(kind, PurePath) or (numpy is not None and issubclass(kind, numpy.generic))


def _reference(value: object) -> Callable[[], object]:
    """Refer to an object, if possible without keeping it alive. Its id would not do, because Python reuses addresses."""
    try:
        weak = weakref.ref(value)
    except TypeError:
        return lambda: value
    return lambda: weak if weak() is None else weak()  # A dead reference must not be mistaken for the value None.


def _signature(value: Any, depth: int = 0) -> Hashable | None:
    """Return a summary that changes with a value, or None unless it consists of numbers, strings, tensors and containers."""
    kind, numpy = type(value), sys.modules.get("numpy")
    if is_scalar(value):
        return kind.__name__, value
    if kind is torch.Tensor:
        return _tensor_signature(value)
    if numpy and kind is numpy.ndarray and not value.dtype.hasobject:
        return value.shape, zlib.crc32(value.tobytes()) if value.nbytes <= _MAX_BYTES else id(value)
    if depth == _MAX_DEPTH or (kind is collections.defaultdict and not isinstance(value.default_factory, type)):
        return None
    if kind in _MAPPINGS:
        parts = [_items_signature(value.keys(), depth), _items_signature(value.values(), depth)]
        return None if None in parts else tuple(parts)
    return _items_signature(value, depth) if kind in _COLLECTIONS else None


def _tensor_signature(tensor: torch.Tensor) -> Hashable | None:
    if tensor.layout != torch.strided or tensor.is_nested or tensor.is_meta:
        return None
    if tensor.requires_grad and (tensor.is_leaf or tensor.nbytes > _MAX_ACTIVATION_BYTES):  # An optimizer restores a leaf.
        return None
    return tensor.shape, int(fingerprint.of([tensor])) if tensor.nbytes <= _MAX_BYTES else _identity(tensor)


def _items_signature(container: Iterable[object], depth: int) -> Hashable | None:
    items = list(container)
    if len(items) > _MAX_ITEMS:
        is_plain = _signature(items[0], depth + 1) is not None and _signature(items[-1], depth + 1) is not None
        return hash(tuple(map(_identity, items))) if is_plain else None
    signatures = []
    for item in items:
        signature = _signature(item, depth + 1)
        if signature is None:
            return None
        signatures.append(signature)
    return tuple(signatures)


def _identity(item: Any) -> Hashable:
    if type(item) is torch.Tensor and not item.is_inference():
        return id(item), item._version
    return item if type(item) in _SCALARS else id(item)


def _overwrite(target: Any, value: Any) -> bool:
    """Copy a value into a mutable object, to which others may refer, and report whether that was possible."""
    if target is value:  # The owner's load_state_dict has already adopted it.
        return True
    if type(target) is not type(value):
        return False
    if isinstance(target, dict):  # The script may hold one of its lists, as in history["loss"].append(train()).
        kept = {key: old for key, old in target.items() if type(old) in (list, dict) and _overwrite(old, value.get(key))}
        target.clear()
        target.update({**value, **kept})
    elif isinstance(target, set):
        target.clear()
        target.update(value)
    elif isinstance(target, (list, collections.deque)):
        target.clear()
        target.extend(value)
    elif hasattr(target, "__setitem__") and (target.shape, target.dtype) == (value.shape, value.dtype):
        with torch.inference_mode():  # The target may have been created in this mode.
            target[...] = value
    else:
        return False
    return True
