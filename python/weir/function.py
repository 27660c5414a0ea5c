"""Derive the inputs, outputs and source location of a user's function from its definition."""

from __future__ import annotations

import dataclasses
import functools
import inspect
import sys
import typing
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from weir.kinds import ANY, Kind, kind_of, to_builtin


@dataclasses.dataclass(frozen=True)
class Location:
    """A location in user code."""

    file: str
    line: int

    def __str__(self) -> str:
        """Format the location as a relative path and line, such as flats.py:12, or as a notebook cell and line."""
        notebook = sys.modules.get("IPython")
        shell = notebook.get_ipython() if notebook else None
        if shell and (cell := shell.compile.format_code_name(self.file)):
            return f"{' '.join(cell)}, line {self.line}"
        path = Path(self.file)
        return f"{path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path}:{self.line}"


def location_of(function: Callable[..., Any]) -> Location:
    """Return where a function is defined."""
    code = inspect.unwrap(function).__code__
    return Location(code.co_filename, code.co_firstlineno)


class Function:
    """A user's function with its step options. Its annotations declare the kinds of its parameters and outputs."""

    def __init__(self, function: Callable[..., Any], options: Mapping[str, Any] | None = None) -> None:
        self.function, self.options = function, dict(options or {})
        self.__name__: str = function.__name__

    @functools.cached_property
    def signature(self) -> inspect.Signature:
        return inspect.signature(self.function)

    @functools.cached_property
    def parameters(self) -> dict[str, Kind]:
        """The kinds of the function's parameters."""
        found = {}
        for name, parameter in self.signature.parameters.items():
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD, parameter.POSITIONAL_ONLY):
                raise TypeError(f"{self}: unsupported parameter {parameter}; operators cannot have variadic or positional-only parameters")
            found[name] = kind_of_parameter(self, parameter, self._hints)
        return found

    @functools.cached_property
    def _hints(self) -> dict[str, Any]:
        return hints(self, self.function)

    @functools.cached_property
    def _return_type(self) -> Any:
        return self._hints.get("return", inspect.Parameter.empty)

    @functools.cached_property
    def has_single_output(self) -> bool:
        """Whether the function returns a single output instead of named outputs."""
        return self.outputs is not None and not _fields(self._return_type) and bool(self.outputs)

    @functools.cached_property
    def outputs(self) -> dict[str, Kind] | None:
        """The output kinds by name: empty if the function returns a dictionary, and None if it returns nothing."""
        if self._return_type in (None, type(None)):
            return None
        if self._return_type is inspect.Parameter.empty:
            raise TypeError(f"{self}: missing return annotation; add one such as -> weir.Table, -> float or -> None")
        if fields := _fields(self._return_type):
            kinds = {name: kind_of(annotation) for name, annotation in fields.items()}
        elif typing.get_origin(self._return_type) is dict or self._return_type in (dict, Mapping):
            return {}
        else:
            kind = kind_of(self._return_type)
            kinds = {kind.name if kind and kind.is_file else "value": kind}
        if unsupported := [name for name, kind in kinds.items() if kind is None]:
            raise TypeError(f"{self}: output {unsupported[0]} of {self._return_type!r} has an unsupported type; {SUPPORTED_TYPES}")
        return {name: kind for name, kind in kinds.items() if kind}

    def named_outputs(self, result: Any) -> dict[str, Any]:
        """Convert the function's return value to named outputs."""
        if self.outputs is None:
            return {}
        if self.has_single_output:
            values = {next(iter(self.outputs)): result}
        elif isinstance(result, Mapping):
            values = {str(name): to_builtin(value) for name, value in result.items()}
        elif dataclasses.is_dataclass(result) and not isinstance(result, type):
            values = {item.name: getattr(result, item.name) for item in dataclasses.fields(result)}
        elif hasattr(result, "_asdict"):
            values = result._asdict()
        else:
            raise TypeError(f"{self.__name__}: returned {type(result).__name__}, but is annotated as {self._return_type!r}")
        for name, value in values.items():
            kind = self.outputs.get(name, ANY)
            if not kind.matches(value):
                raise TypeError(f"{self.__name__}: returned {type(value).__name__} for output {name}, which is annotated as {kind}")
        return values

    def __str__(self) -> str:
        return f"{location_of(self.function)}: {self.__name__}"


SUPPORTED_TYPES = "use weir.Table, weir.File, weir.Folder, weir.Model, float, int, str, bool, list or dict"


def hints(owner: object, function: Callable[..., Any]) -> dict[str, Any]:
    """Return the annotations of a function."""
    try:
        return typing.get_type_hints(function)
    except NameError as error:
        raise TypeError(f"{owner}: cannot resolve an annotation: {error}") from None


def kind_of_parameter(owner: object, parameter: inspect.Parameter, annotations: Mapping[str, Any]) -> Kind:
    """Return a parameter's kind from its annotation, or else from its default value."""
    if parameter.name in annotations:
        kind = kind_of(annotations[parameter.name])
        if kind is None:
            raise TypeError(
                f"{owner}: parameter {parameter.name} has the unsupported type {annotations[parameter.name]!r}; {SUPPORTED_TYPES}"
            )
        return Kind(kind.name, True) if parameter.default is None else kind
    if parameter.default in (parameter.empty, None):
        raise TypeError(
            f"{owner}: parameter {parameter.name} has no type annotation; add one such as {parameter.name}: weir.Table or "
            f"{parameter.name}: float"
        )
    return kind_of(type(parameter.default)) or ANY


def _fields(return_type: Any) -> dict[str, Any]:
    """Return the annotations of a named tuple or data class by name; other types have none."""
    if not isinstance(return_type, type) or not (dataclasses.is_dataclass(return_type) or hasattr(return_type, "_fields")):
        return {}
    return typing.get_type_hints(return_type)
