"""Keep an error in Weir's own code from failing a script. It costs a record, a verdict or the checkpoints, with a warning."""

from __future__ import annotations

import functools
import traceback
from collections.abc import Callable
from pathlib import Path
from types import TracebackType
from typing import Any

from weir.reproducible import agent

# What an error costs.
CHECKPOINTS = "no further checkpoints are saved, and a restart repeats more steps"
METRICS = "some metrics are missing"
PARAMETERS = "some hyperparameters are not recorded"
VERDICT = "some steps are not verified"

_MAX_MESSAGE_LENGTH = 200

paid: set[str] = set()
"""The costs of the errors so far."""


class ScriptError(Exception):
    """An error that is meant for the script, and that no guard contains."""


class Contained:
    """A context that turns an exception into a warning. It must not enclose the script's own code."""

    def __init__(self, cost: str) -> None:
        self._cost = cost

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, trace: TracebackType | None) -> bool:
        if not isinstance(error, Exception) or isinstance(error, ScriptError):
            return False
        report(error, self._cost)
        return True


def report(error: Exception, cost: str) -> None:
    """Warn of the first error with some cost."""
    if cost in paid:
        return
    paid.add(cost)
    agent.warn(f"training continues, but {cost}: {describe(error)}")


def describe(error: Exception) -> str:
    """Log the traceback of an unexpected error, and return a clause for a warning."""
    frames = traceback.extract_tb(error.__traceback__)
    place = next((each for each in reversed(frames) if each.filename.startswith(str(Path(__file__).parent))), frames[-1])
    agent.log("".join(["an error that does not affect the script:\n", *traceback.format_exception(error)]).rstrip())
    return (
        f"Weir's own code failed at {Path(place.filename).name}:{place.lineno} with {type(error).__name__}: "
        f"{str(error)[:_MAX_MESSAGE_LENGTH]}; the log has the traceback for a bug report"
    )


def wrap(owner: object, name: str, wrapper: Callable[..., Any]) -> None:
    """Replace a function or method by a call of `wrapper`, whose first argument is the original. It guards its own work."""
    setattr(owner, name, wrapped(getattr(owner, name), wrapper))


def wrapped(original: Callable[..., Any], wrapper: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(original)
    def call(*arguments: Any, **keywords: Any) -> Any:
        return wrapper(original, *arguments, **keywords)

    return call


def call_before(owner: object, name: str, observer: Callable[..., object], cost: str) -> None:
    """Pass the arguments of each call of a function or method to an observer first."""

    def observe(original: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
        with Contained(cost):
            observer(*arguments, **keywords)
        return original(*arguments, **keywords)

    wrap(owner, name, observe)


def call_after(owner: object, name: str, observer: Callable[..., object], cost: str) -> None:
    """Pass the arguments of each call of a function or method to an observer, once it has returned."""

    def observe(original: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
        result = original(*arguments, **keywords)
        with Contained(cost):
            observer(*arguments, **keywords)
        return result

    wrap(owner, name, observe)
