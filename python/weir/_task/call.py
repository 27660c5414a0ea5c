"""Run a `@weir.operator` function as a command: parse its arguments and store its result as step outputs."""

from __future__ import annotations

import inspect
import json
import os
import shutil
import sys
import sysconfig
import traceback
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from weir import fitted, frames, task
from weir._shared import arrays, values
from weir._shared.usercode import is_installed
from weir._workflow.function import Function, location_of
from weir._workflow.graph import PACKAGE
from weir.kinds import Kind


def call(function: Function, argv: Sequence[str]) -> None:
    """Call a function with arguments such as `--share 0.5`.

    File outputs are written to the current directory. Other outputs are passed to later steps as values.
    """
    if len(argv) == 1 and argv[0].startswith("@"):  # The agent passes long argument lists in a file.
        argv = json.loads(Path(argv[0][1:]).read_text("utf-8"))
    arguments = {name: _parse_value(function.arguments[name], name, text) for name, text in _parse_arguments(function, argv).items()}
    outputs = function.invoke(arguments)
    tables = [value for name, value in arguments.items() if function.arguments[name].name == "table" and value is not None]
    plain = {name: value for name, value in outputs.items() if not store(function.outputs or {}, name, value, tables)}
    if plain:
        task.output(**values.encode(plain))


def _parse_value(kind: Kind, name: str, text: str) -> Any:
    try:
        return kind.read(text)
    except ValueError as error:
        raise UsageError(f"--{name}: {error}") from None


def _parse_arguments(function: Function, argv: Sequence[str]) -> dict[str, str]:
    """Return the unparsed arguments by name."""
    found: dict[str, str] = {}
    rest = list(argv)
    while rest:
        name, equals, text = rest.pop(0).partition("=")
        known = ", ".join(f"--{name}" for name in function.arguments)
        if not name.startswith("--") or name[2:].replace("-", "_") not in function.arguments:
            raise UsageError(f"{function.__name__}: unknown argument {name} (available: {known or 'none'})")
        if not equals and not rest:
            raise UsageError(f"{name}: missing value")
        found[name[2:].replace("-", "_")] = text if equals else rest.pop(0)
    given = {name.partition(".")[0] for name in found}
    for name, parameter in function.signature.parameters.items():
        if parameter.default is inspect.Parameter.empty and name not in given:
            raise UsageError(f"{function.__name__}: missing required argument --{name}")
    return found


def store(kinds: Mapping[str, Kind], name: str, value: Any, tables: Sequence[Any] = ()) -> bool:
    """Write a file output to its path in `writer.PATTERNS`, or return False. `tables` are as for `fitted.save`."""
    kind = kinds.get(name)
    if kind is None or not kind.is_file or value is None:
        return False
    if kind.name == "table":
        frames.write(value, name)
    elif kind.name == "array":
        arrays.write(value, name)
    else:
        path = model_file(value, name, tables) if kind.name == "model" else Path(value)
        if not path.exists():
            raise FileNotFoundError(f"output {name}: {path} does not exist")
        _link_or_copy(path, output_path(kind, name, path))
    return True


def output_path(kind: Kind, name: str, path: Path) -> Path:
    """Return the relative path at which a file, directory or model output is stored."""
    return {"file": Path(name, path.name), "folder": Path(name), "model": Path(f"{name}{path.suffix or '.model'}")}[kind.name]


def model_file(value: Any, name: str, tables: Sequence[Any] = (), columns: Sequence[str] = (), label: str | None = None) -> Path:
    """Return the path of a model, first writing an ONNX model object to `name`.onnx, or a fitted model to `name`.model."""
    if fitted.is_fitted(value):
        return fitted.save(value, Path(f"{name}.model"), tables, columns, label)
    if hasattr(value, "SerializeToString"):
        path = Path(f"{name}.onnx")
        path.write_bytes(value.SerializeToString())
        return path
    if not isinstance(value, (str, os.PathLike)):
        raise TypeError(
            f"model: expected a file path, an ONNX model object, or an object with a predict method, got {type(value).__name__}"
        )
    return Path(value)


def _link_or_copy(path: Path, target: Path) -> None:
    """Hard-link a file or directory to a new path, or copy it if linking fails."""
    if path.resolve() == target.resolve():
        return
    target.parent.mkdir(parents=True, exist_ok=True)

    def link(source: str, destination: str) -> None:
        try:
            os.link(os.path.realpath(source), destination)  # A relative symlink would break at the new location.
        except OSError:  # for example, across file systems
            shutil.copy2(source, destination)

    if path.is_dir():
        shutil.copytree(path, target, copy_function=link)
    else:
        link(str(path), str(target))


class UsageError(Exception):
    """The command line is invalid."""


def format_traceback(error: BaseException, function: Any = None) -> str:
    """Format a traceback with only the frames of user code.

    An error in the definition of a `@weir.operator` or `@weir.workflow` function is reported at that definition.
    """
    report = traceback.TracebackException.from_exception(error)
    current: traceback.TracebackException | None = report
    while current:
        user_frames = [_relative_frame(frame) for frame in current.stack if not _is_library_file(frame.filename)]
        if not user_frames and hasattr(function, "function"):
            location = location_of(function.function)
            user_frames = [_relative_frame(traceback.FrameSummary(location.file, location.line, function.__name__))]
        if user_frames:  # Otherwise the bug is in this package, so keep the full traceback.
            current.stack = traceback.StackSummary.from_list(user_frames)
        cause = current.__cause__ or current.__context__
        if cause and all(_is_library_file(frame.filename) for frame in cause.stack):
            current.__cause__ = current.__context__ = cause = None  # Drop causes that are internal to a library.
        current = cause
    return "".join(report.format())


def _relative_frame(frame: traceback.FrameSummary) -> traceback.FrameSummary:
    """Return a frame with its path relative to the current directory."""
    path = Path(frame.filename)
    if path.is_relative_to(Path.cwd()):
        frame.line  # noqa: B018 - caches the source line before the path is shortened
        frame.filename = str(path.relative_to(Path.cwd()))
    return frame


def _is_library_file(file: str) -> bool:
    """Report whether a file belongs to this package, the standard library or an installed package."""
    path = Path(file)
    return not path.exists() or PACKAGE in path.parents or path.is_relative_to(sysconfig.get_path("stdlib")) or is_installed(path)


def report_error(error: BaseException, function: Any = None) -> int:
    """Print an error's traceback and return the exit code."""
    if isinstance(error, ModuleNotFoundError) and "WEIR_STEP" in os.environ:  # The node lacks a module that the author had.
        error.msg = (
            f"{error.msg}; install it on this node for {sys.executable}, or set the agent's WEIR_PYTHON to an interpreter that has it"
        )
    sys.last_value = error  # as the interpreter does; a reproducible script reports it at exit
    sys.stderr.write(format_traceback(error, function))  # Distributed scripts often replace print on all ranks but the first.
    return 1
