"""Restore the plain variables that a loop changes, such as a step counter or the best score so far."""

from __future__ import annotations

import collections
import sys
import weakref
from collections.abc import Callable
from pathlib import PurePath
from typing import Any

import torch

from weir.reproducible.scopes import Scope

_SCALARS = (type(None), bool, int, float, complex, str, bytes, range, torch.Size)

Saved = dict[str, tuple[object, bool]]  # each value, and whether it was changed in place


class Variables:
    """The variables of a module or the attributes of an object, compared with their values at the start of a loop."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._objects = {name: _reference(value) for name, value in self.values().items()}

    def values(self) -> dict[str, Any]:
        """Return the current values, whether they are plain or not."""
        return self._scope.read()

    def rebound(self) -> dict[str, Any]:
        """Return the variables that are new, or refer to another object."""
        return {name: value for name, value in self.values().items() if name not in self._objects or self._objects[name]() is not value}

    def mark_rebound(self, selects: Callable[[Any], bool]) -> None:
        """Count some variables as rebound, whether or not they change."""
        for name, value in self.values().items():
            if selects(value):
                self._objects.pop(name, None)

    def load_state_dict(self, saved: Saved) -> None:
        current = self.values()
        # On its way to the checkpoint, the script may have changed a value that had returned to its initial one by then.
        initial = {name: self._objects[name]() for name, value in self.rebound().items() if is_scalar(value) and name in self._objects}
        rebound = {name: value for name, value in initial.items() if is_scalar(value)}
        for name, (value, in_place) in saved.items():
            if not (in_place and _overwrite(current.get(name), value)):
                rebound[name] = value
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
