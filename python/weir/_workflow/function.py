"""Derive the inputs, outputs and source location of a user's function from its definition."""

from __future__ import annotations

import dataclasses
import functools
import inspect
import sys
import types
import typing
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from weir._shared import values
from weir.kinds import ANY, Kind, has_nested_files, kind_of, to_builtin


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

    def record_of(self, parameter: str) -> tuple[Any, bool]:
        """Return the dataclass that a parameter takes, or None, and whether it takes a list of them."""
        annotation = self.parameters[parameter].annotation
        is_list = typing.get_origin(annotation) in (list, Sequence)
        record = values.without_none(typing.get_args(annotation)[0]) if is_list else annotation
        return record if dataclasses.is_dataclass(record) else None, is_list

    @functools.cached_property
    def arguments(self) -> dict[str, Kind]:
        """The kinds of the command's arguments: the parameters, and the fields of dataclasses under names such as config.rate.

        Each field is an argument of its own, so that it can be a file or come from another step. For a list of
        dataclasses, each field is a list, as the outputs of a loop are.
        """
        found = dict(self.parameters)
        for name in self.parameters:
            record, is_list = self.record_of(name)
            for field, annotation in values.fields(record).items() if record else ():
                kind = kind_of(types.GenericAlias(list, annotation) if is_list else annotation)
                if kind is None or has_nested_files(annotation):
                    raise TypeError(f"{self}: field {field} of parameter {name} has the unsupported type {annotation!r}; {SUPPORTED_TYPES}")
                found[f"{name}.{field}"] = kind
            if not record and has_nested_files(self.parameters[name].annotation):
                raise TypeError(f"{self}: parameter {name} has the unsupported type {self._hints[name]!r}; {SUPPORTED_TYPES}")
        return found

    def invoke(self, arguments: Mapping[str, Any]) -> dict[str, Any]:
        """Call the function with parsed arguments, and return its outputs by name."""
        joined: dict[str, Any] = {}
        fields: dict[str, dict[str, Any]] = {}
        for name, value in arguments.items():
            parameter, _, field = name.partition(".")
            (fields.setdefault(parameter, {}) if field else joined)[field or parameter] = value
        for parameter, members in fields.items():
            record, is_list = self.record_of(parameter)
            joined[parameter] = _records(record, members) if is_list else record(**members)
        return self.named_outputs(self.function(**joined))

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
            kinds = {name: _output_kind(annotation) for name, annotation in fields.items()}
        elif typing.get_origin(self._return_type) is dict or self._return_type in (dict, Mapping):
            return {}
        else:
            kind = _output_kind(self._return_type)
            kinds = {kind.name if kind and kind.is_file else "value": kind}
        if unsupported := [name for name, kind in kinds.items() if kind is None]:
            raise TypeError(f"{self}: output {unsupported[0]} of {self._return_type!r} has an unsupported type; {SUPPORTED_TYPES}")
        return {name: kind for name, kind in kinds.items() if kind}

    def named_outputs(self, result: Any) -> dict[str, Any]:
        """Convert the function's return value to named outputs."""
        if self.outputs is None:
            return {}
        if self.has_single_output:
            outputs = {next(iter(self.outputs)): result}
        elif isinstance(result, Mapping):
            outputs = {str(name): to_builtin(value) for name, value in result.items()}
        elif dataclasses.is_dataclass(result) and not isinstance(result, type):
            outputs = {item.name: getattr(result, item.name) for item in dataclasses.fields(result)}
        elif hasattr(result, "_asdict"):
            outputs = result._asdict()
        else:
            raise TypeError(f"{self.__name__}: returned {type(result).__name__}, but is annotated as {self._return_type!r}")
        for name, value in outputs.items():
            kind = self.outputs.get(name, ANY)
            if not kind.matches(value):
                raise TypeError(f"{self.__name__}: returned {type(value).__name__} for output {name}, which is annotated as {kind}")
        return outputs

    def __str__(self) -> str:
        return f"{location_of(self.function)}: {self.__name__}"


SUPPORTED_TYPES = (
    "use weir.Table, weir.File, weir.Folder, weir.Model, numpy.ndarray, float, int, str, bool, list, dict, a type of the datetime "
    "module, an Enum or a dataclass; tables, arrays and files cannot be nested deeper than in a field"
)


def _output_kind(annotation: Any) -> Kind | None:
    kind = kind_of(annotation)
    return None if kind is None or kind.items == "array" or has_nested_files(annotation) else kind


def _records(record: Any, columns: Mapping[str, list[Any]]) -> list[Any]:
    """Join the lists that a loop outputs into one instance of a dataclass per iteration, or None if it has no outputs."""
    rows = zip(*columns.values(), strict=True)
    return [None if all(item is None for item in row) else record(**dict(zip(columns, row, strict=True))) for row in rows]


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
        return dataclasses.replace(kind, optional=True) if parameter.default is None else kind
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
