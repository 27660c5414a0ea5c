"""Detect that a script uses an optimizer's state attribute. The real state is on the parameter servers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import torch

_READS = ("__contains__", "__getitem__", "__iter__", "__len__", "copy", "get", "items", "keys", "values")
_WRITES = ("__delitem__", "__ior__", "__setitem__", "clear", "pop", "popitem", "setdefault", "update")


class WatchedState(defaultdict[Any, Any]):
    """A replacement for `Optimizer.state` that reports every use. Reads count too: a loop that zeroes each value finds none."""

    on_use: Callable[[], None] | None = None
    was_written = False  # whether an entry was assigned or removed since on_use was set

    def __missing__(self, key: Any) -> Any:
        """Create an empty entry without counting that as a write."""
        return defaultdict.setdefault(self, key, {})

    def __reduce__(self) -> tuple[Any, ...]:
        """Copy and pickle as a plain dictionary."""
        return defaultdict, (dict,), None, None, iter(self.items())


def _reporting(name: str) -> Callable[..., Any]:
    def method(self: WatchedState, *args: Any, **kwargs: Any) -> Any:
        if self.on_use:
            self.on_use()
            self.was_written |= name in _WRITES
        return getattr(defaultdict, name)(self, *args, **kwargs)

    return method


for _name in _READS + _WRITES:
    setattr(WatchedState, _name, _reporting(_name))


def watch(optimizer: torch.optim.Optimizer) -> WatchedState:
    """Return an optimizer's state, first replacing it with a `WatchedState` if necessary."""
    if not isinstance(optimizer.state, WatchedState):
        optimizer.state = WatchedState(dict, optimizer.state)
    return optimizer.state
