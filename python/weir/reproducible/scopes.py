"""The variables of the script's running functions and of its modules. Both the saver and the audit start from these."""

from __future__ import annotations

import ctypes
import inspect
import sys
import traceback
from collections.abc import Callable, Iterable, Mapping
from types import FrameType
from typing import Any

from weir._shared import usercode

Filter = Callable[[str], bool]


def _is_ordinary(name: str) -> bool:
    return not name.startswith("__")


class Scope:
    """The variables of a module, or the attributes of an object.

    Attributes:
        frame: The running code to which the variables belong, if any.
    """

    def __init__(self, namespace: dict[str, Any], include: Filter = _is_ordinary, frame: FrameType | None = None) -> None:
        self.namespace = namespace
        self.frame = frame
        self._include = include

    def read(self) -> dict[str, Any]:
        return {name: value for name, value in self._all().items() if self._include(name)}

    def write(self, values: Mapping[str, object]) -> None:
        self.namespace.update(values)

    def is_same(self, other: Scope) -> bool:
        return self.namespace is other.namespace

    def _all(self) -> dict[str, Any]:
        return self.namespace.copy()


class Locals(Scope):
    """The variables of a running function. They are assigned in the way that a debugger does it."""

    frame: FrameType

    def __init__(self, frame: FrameType, include: Filter = _is_ordinary) -> None:
        super().__init__({}, include, frame)

    def write(self, values: Mapping[str, object]) -> None:
        view = self.frame.f_locals
        view.update(values)
        if sys.version_info < (3, 13):
            ctypes.pythonapi.PyFrame_LocalsToFast(ctypes.py_object(self.frame), ctypes.c_int(0))
            self._release(view)

    def is_same(self, other: Scope) -> bool:
        return self.frame is other.frame

    def _all(self) -> dict[str, Any]:
        view = self.frame.f_locals
        values = dict(view)
        if sys.version_info < (3, 13):
            self._release(view)
        return values

    def _release(self, view: dict[str, Any]) -> None:
        """Empty the copy of the variables that the frame retains, which would keep activations alive."""
        if "locals" not in self.frame.f_code.co_names:
            view.clear()
            return
        # After `settings = locals()`, the script holds that copy. Reading has appended `settings` and all later variables.
        while any(value is view for value in view.values()):
            view.popitem()


def of_script(loop_frames: Iterable[FrameType]) -> dict[str, Scope]:
    """Return the script's scopes, by names that are the same at every start: `train()` for a function, `utils` for a module.

    The modules of `loop_frames` count as the script's even if they are installed.
    """
    loop_modules = {id(frame.f_globals) for frame in loop_frames}
    stack = [frame for frame, _ in traceback.walk_stack(sys._getframe(1))]  # This frame would form a cycle.
    stack = [frame for frame in stack if frame.f_globals.get("__package__") != "weir"]  # The launcher is a __main__ too.
    frames = [frame for frame in reversed(stack) if id(frame.f_globals) in loop_modules or usercode.is_users_namespace(frame.f_globals)]
    running_modules = {id(frame.f_globals): frame for frame in frames if frame.f_code.co_name == "<module>"}
    namespaces = [vars(module) for module in usercode.modules().values()] + [frame.f_globals for frame in frames]
    found: dict[str, Scope] = {}

    def add(name: str, scope: Scope) -> None:
        while name in found:
            name += "'"
        found[name] = scope

    for frame in frames:
        if frame.f_code.co_flags & inspect.CO_OPTIMIZED:
            add(f"{frame.f_code.co_name}()", Locals(frame))
    for key, namespace in {id(namespace): namespace for namespace in namespaces}.items():
        add(str(namespace.get("__name__")), Scope(namespace, frame=running_modules.get(key)))
    return found
