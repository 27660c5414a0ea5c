"""Report errors in user code, with the framework's frames removed from the traceback."""

from __future__ import annotations

import sys
import traceback
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from weir._task import messages

if TYPE_CHECKING:
    import torch

# PyTorch's frames between a call of a module and its forward method.
_CALL_FRAMES = {"_call_impl", "_wrapped_call_impl"}
_PACKAGE_DIRECTORY = str(Path(__file__).parent.parent)


class UserError(Exception):
    """An error that is reported without a traceback."""


class RecordError(UserError):
    """An error that one record of a request causes."""

    def __init__(self, message: str, record: int) -> None:
        super().__init__(message)
        self.record = record


def refuse_mistakes(request: messages.DescribeRequest, mistakes: Sequence[str]) -> None:
    """Raise the first mistake of a module if its job is new. A job that has begun, and a trained model, must still load."""
    if mistakes and request.get("new_job"):
        raise UserError(mistakes[0])


def to_response(error: BaseException) -> messages.Failure:
    """Return the response for a failed request."""
    if isinstance(error, UserError):
        response: messages.Failure = {"error": str(error)}
        if isinstance(error, RecordError):
            response["record"] = error.record
        if error.__cause__:
            response["traceback"] = format_traceback(error.__cause__)
        return response
    if isinstance(error, ModuleNotFoundError) and error.name and not _is_user_module(error.name):
        problem = f"{_location(error)}needs the package {error.name}, which is not installed on this node"
        return {"error": f"{problem}; run {sys.executable} -m pip install {error.name}", "traceback": format_traceback(error)}
    return {"error": brief(error), "traceback": format_traceback(error)}


def brief(error: BaseException) -> str:
    """Return the last line of a traceback."""
    name = type(error).__name__
    return f"{name}: {error}" if str(error) else name


def failing_layer(error: BaseException, module: torch.nn.Module) -> str:
    """Return the name of the innermost submodule that raised an error, or "" for the module itself."""
    names = {id(part): name for name, part in module.named_modules()}
    found = ""
    for frame, _ in traceback.walk_tb(error.__traceback__):
        found = names.get(id(frame.f_locals.get("self")), "") or found
    return found


def format_traceback(error: BaseException) -> str:
    """Format an error's traceback, starting at the user's code."""
    report = traceback.TracebackException.from_exception(error, compact=True)
    _trim_frames(report)
    return "".join(report.format()).rstrip("\n")


def _trim_frames(report: traceback.TracebackException | None) -> None:
    if report is None:
        return
    cwd = f"{Path.cwd()}/"
    if isinstance(name := getattr(report, "filename", None), str):  # a SyntaxError
        report.filename = name.removeprefix(cwd)
    report.stack[:] = [frame for frame in report.stack if _is_user_frame(frame)]
    for frame in report.stack:
        frame.filename = frame.filename.removeprefix(cwd)
    _trim_frames(report.__cause__)
    _trim_frames(report.__context__)


def _is_user_frame(frame: traceback.FrameSummary) -> bool:
    return (
        frame.name not in _CALL_FRAMES
        and not frame.filename.startswith((_PACKAGE_DIRECTORY, "<frozen "))
        and "/importlib/" not in frame.filename
    )


def _is_user_module(module: str) -> bool:
    """Report whether a missing module is probably a user file rather than a package: its name contains a dot."""
    return "." in module


def _location(error: BaseException) -> str:
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if _is_user_frame(frame)]
    return f"{Path(frames[-1].filename).name}:{frames[-1].lineno} " if frames else "the model "
