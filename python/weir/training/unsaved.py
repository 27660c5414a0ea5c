"""Find out by experiment whether outputs depend on state that training changes and Weir does not store."""

from __future__ import annotations

import contextlib
import copy
import functools
from collections.abc import Callable, Collection, Generator, Iterator, Mapping
from typing import Any

import torch

from weir._shared import usercode
from weir.training import hidden
from weir.training.seeds import seed_all

# At each yield, the caller computes outputs in evaluation mode, and sends whether they differ from the usual ones.
Search = Generator[None, bool, list[str]]

_MAX_TRIED = 8  # variables that are tried one by one
_LATER_CALLS = 10_000  # the number of calls by which a counter is advanced


class UnsavedState:
    """Compares the variables of a module with those that its constructor has left. It must be created before the first call."""

    def __init__(self, state: hidden.HiddenState) -> None:
        self._state = state
        self._constructed = {name: _copy(name, value) for name, value in state.variables().items()}
        self._earlier = state.values()
        self._first_contents = {name: hidden.content(value) for name, value in self._earlier.items()}
        self._before_training = self._first_contents

    def begin_training(self) -> None:
        """Ignore the changes so far."""
        self._before_training = {name: hidden.content(value) for name, value in self._state.values().items()}

    def search(self) -> Search:
        """Return the variables that training has changed and evaluation mode reads. It leaves the variables as they were."""
        trained = {
            name
            for name, value in self._state.values().items()
            if hidden.content(value) not in (self._first_contents.get(name), self._before_training.get(name))
            and not _extends(value, self._earlier.get(name))
        }
        if not trained:
            return []
        with self.as_constructed():
            before = self._state.marks()
            yield
            # A loaded module writes these too, so they are caches or logs.
            rebuilt = self._variables_of([name for name, mark in self._state.marks().items() if before.get(name) != mark])
        names = [name for name in self._variables_of(trained) if name not in rebuilt]
        if not names or not (yield from self._are_read(names, trained)):
            return []
        if (yield):  # The outputs vary for another reason.
            return []
        for name in names[:_MAX_TRIED]:
            if (yield from self._are_read([name], trained)):
                return [name]
        return names

    def _variables_of(self, leaves: Collection[str]) -> list[str]:
        prefixes = {leaf[:end] for leaf in leaves for end, character in enumerate(f"{leaf}.") if character in ".["}
        return [name for name in self._state.variables() if name in prefixes]

    def _are_read(self, names: list[str], leaves: Collection[str]) -> Generator[None, bool, bool]:
        """Replace values with smaller and with larger ones, since a limit has an effect in only one direction."""
        variables = self._state.variables()
        for change in _smaller, _larger:
            vary = functools.partial(_vary, change, leaves)
            with self._replaced({name: _copy(name, variables[name], vary) for name in names}):
                if (yield):
                    return True
        return False

    def as_constructed(self) -> contextlib.AbstractContextManager[None]:
        """Give the changed variables their first values for the duration of a block. Tensors keep what was written in place."""
        names = self._variables_of(self._state.changed())
        return self._replaced({name: _copy(name, self._constructed.get(name, hidden.ABSENT)) for name in names})

    @contextlib.contextmanager
    def _replaced(self, values: Mapping[str, Any]) -> Iterator[None]:
        """Replace variables. Writing to a tensor instead could change a parameter of which it is a view."""
        variables, setters = self._state.variables(), self._state.setters()
        for name, value in values.items():
            setters[name](value)
        try:
            yield
        finally:
            for name in values:
                setters[name](variables[name])


def complete(search: Search, differs: Callable[[], bool]) -> list[str]:
    """Run a search in this process, and return its result."""
    with contextlib.closing(search):
        try:
            next(search)
            while True:
                search.send(differs())
        except StopIteration as end:
            return list(end.value)


def _copy(name: str, value: Any, replace: Callable[[str, Any], Any] = lambda _, leaf: leaf, depth: int = hidden.MAX_DEPTH) -> Any:
    """Copy the containers in a value, and replace its leaves, which are named as in `HiddenState.values`."""
    if hidden.is_leaf(value):
        return replace(name, copy.copy(value) if isinstance(value, list) and len(value) <= hidden.MAX_ITEMS else value)
    if not depth or isinstance(value, torch.nn.Module):
        return value
    if type(value) in (list, tuple):
        first = (_copy(f"{name}[{index}]", item, replace, depth - 1) for index, item in enumerate(value[: hidden.MAX_ITEMS]))
        return type(value)(first) + value[hidden.MAX_ITEMS :]
    with contextlib.suppress(Exception):  # An object may refuse to be copied.
        if isinstance(value, dict):
            result = copy.copy(value)
            for index, key in zip(range(hidden.MAX_ITEMS), value, strict=False):
                result[key] = _copy(f"{name}[{index}]", value[key], replace, depth - 1)
            return result
        if usercode.is_users(type(value).__module__) and not hasattr(type(value), "__del__"):  # A copy must not close a shared file.
            result = object.__new__(type(value))  # This runs none of the user's code.
            vars(result).update({key: _copy(f"{name}.{key}", item, replace, depth - 1) for key, item in vars(value).items()})
            return result
    return value


def _vary(change: Callable[[Any], Any], leaves: Collection[str], name: str, value: Any) -> Any:
    if name not in leaves:
        return value
    with contextlib.suppress(Exception):  # The value may not support arithmetic.
        return type(value)(map(change, value)) if isinstance(value, list | tuple) else change(value)
    return value


def _smaller(value: Any) -> Any:
    if _is_boolean(value):
        return value ^ True
    return value / 8 if "float" in str(getattr(value, "dtype", type(value))) else value * 0


def _larger(value: Any) -> Any:
    return value if _is_boolean(value) else 2 * value + 1


def _is_boolean(value: Any) -> bool:
    return "bool" in str(getattr(value, "dtype", type(value)))


def _extends(value: Any, earlier: Any) -> bool:
    """Report whether a tensor is a larger copy of another, as is a table of positions that has grown for a longer input."""
    if not isinstance(value, torch.Tensor) or not isinstance(earlier, torch.Tensor) or value is earlier:
        return False
    try:
        return earlier.numel() > 0 and are_close(value[tuple(map(slice, earlier.shape))], earlier)
    except (RuntimeError, IndexError, ValueError):
        return False


def are_close(a: torch.Tensor, b: torch.Tensor) -> bool:
    """Report whether two tensors are equal except for rounding."""
    return a.shape == b.shape and bool(torch.allclose(a.detach().cpu().double(), b.detach().cpu().double(), 1e-4, 1e-5, equal_nan=True))


def reset_buffers(module: torch.nn.Module, names: Collection[str], load: Callable[[], None], call: Callable[[], torch.Tensor]) -> list[str]:
    """Return those of the named buffers whose reset changes a result. `load` resets them, and `call` runs the module in its mode."""
    buffers = {name: buffer for name, buffer in module.named_buffers() if name in names and not name.endswith("num_batches_tracked")}

    def run(state: Mapping[str, torch.Tensor], *, training: bool) -> torch.Tensor:
        load()
        with torch.no_grad():
            for name, value in state.items():
                buffers[name].copy_(value)
        module.train(training)
        seed_all(0)
        with torch.set_grad_enabled(training):
            return call().detach().clone()

    def after_training(state: Mapping[str, torch.Tensor]) -> dict[str, torch.Tensor]:
        run(state, training=True)
        return {name: buffer.detach().clone() for name, buffer in buffers.items()}

    def matters(state: Mapping[str, torch.Tensor]) -> bool:
        for training in True, False:
            with contextlib.suppress(Exception):  # An advanced counter may be out of range.
                usual = run({}, training=training)
                if not are_close(run(state, training=training), usual) and are_close(run({}, training=training), usual):
                    return True
        return False

    if not buffers:
        return []
    first = after_training({})
    second = after_training(first)
    # A cache stays the same from the second call on, whereas a counter may have an effect only much later.
    later = {name: value if _is_boolean(value) else value + _LATER_CALLS * (value - first[name]) for name, value in second.items()}
    for state in second, later:
        if matters(state):
            return next(([name] for name in list(state)[:_MAX_TRIED] if matters({name: state[name]})), list(state))
    return []
