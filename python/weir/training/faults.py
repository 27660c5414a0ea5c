"""Report errors in user code, with the framework's frames removed from the traceback."""

from __future__ import annotations

import sys
import traceback
from pathlib import Path
from typing import Any

# PyTorch's frames between a call of a module and its forward method.
_CALLS = {"_call_impl", "_wrapped_call_impl"}
_OWN = str(Path(__file__).parent.parent)


class Fault(Exception):
    """An error that is reported without a traceback."""


def tell(error: BaseException) -> dict[str, Any]:
    """Return the response for a failed request."""
    if isinstance(error, Fault):
        return {"error": str(error)} | ({"traceback": text(error.__cause__)} if error.__cause__ else {})
    if isinstance(error, ModuleNotFoundError) and error.name and not _is_own_file(error.name):
        lacks = f"{_at(error)}needs the package {error.name}, which is not installed on this node"
        return {"error": f"{lacks}; run {sys.executable} -m pip install {error.name}", "traceback": text(error)}
    return {"error": brief(error), "traceback": text(error)}


def brief(error: BaseException) -> str:
    """Return the last line of a traceback."""
    name = type(error).__name__
    return f"{name}: {error}" if str(error) else name


def layer(error: BaseException, module: Any) -> str:
    """Return the name of the innermost submodule that raised an error, or "" for the module itself."""
    names = {id(part): name for name, part in module.named_modules()}
    found = ""
    for frame, _ in traceback.walk_tb(error.__traceback__):
        found = names.get(id(frame.f_locals.get("self")), "") or found
    return found


def text(error: BaseException) -> str:
    """Format an error's traceback, starting at the user's code."""
    told = traceback.TracebackException.from_exception(error, compact=True)
    _shorten(told)
    return "".join(told.format()).rstrip("\n")


def _shorten(told: traceback.TracebackException | None) -> None:
    if told is None:
        return
    here = f"{Path.cwd()}/"
    if isinstance(name := getattr(told, "filename", None), str):  # a SyntaxError
        told.filename = name.removeprefix(here)
    told.stack[:] = [frame for frame in told.stack if _is_of_user(frame)]
    for frame in told.stack:
        frame.filename = frame.filename.removeprefix(here)
    _shorten(told.__cause__)
    _shorten(told.__context__)


def _is_of_user(frame: traceback.FrameSummary) -> bool:
    return frame.name not in _CALLS and not frame.filename.startswith((_OWN, "<frozen ")) and "/importlib/" not in frame.filename


def _is_own_file(module: str) -> bool:
    """Report whether a missing module is probably a user file rather than a package: its name contains a dot."""
    return "." in module


def _at(error: BaseException) -> str:
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if _is_of_user(frame)]
    return f"{Path(frames[-1].filename).name}:{frames[-1].lineno} " if frames else "the model "
