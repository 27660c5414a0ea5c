"""Python functions as workflow steps. Start with `operator`."""

from __future__ import annotations

import dataclasses
import functools
import inspect
import typing
from collections.abc import Callable, Mapping
from typing import Any, Generic, ParamSpec, TypeVar, overload

from weir import graph
from weir.kinds import ANY, Kind, kind_of, to_builtin
from weir.reference import Expression, Reference

P = ParamSpec("P")
R = TypeVar("R")


class Operator(Generic[P, R]):
    """A function that adds a step when a workflow calls it, and runs normally anywhere else."""

    def __init__(self, function: Callable[P, R], options: Mapping[str, Any] | None = None) -> None:
        self.function, self.options = function, dict(options or {})
        self.__name__: str = function.__name__
        functools.update_wrapper(self, function)

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        if not graph.is_tracing():
            return self.function(*args, **kwargs)
        return typing.cast(R, self._step(args, kwargs))

    def _step(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Any:
        """Add a step to the current workflow and return references to its outputs."""
        bound = self.signature.bind(*args, **kwargs)
        for name, value in bound.arguments.items():
            self._check(name, value)
        step = graph.current().add(self.__name__, self.options, function=self, arguments=dict(bound.arguments))
        if self.outputs is None:
            return graph.Outputs(step, {})
        if self._has_single_output:
            name, kind = next(iter(self.outputs.items()))
            return Reference(step, (name,), kind)
        return graph.Outputs(step, self.outputs)

    def _check(self, name: str, value: Any) -> None:
        """Check an argument's type before anything runs."""
        kind = self.parameters[name]
        if isinstance(value, graph.Outputs):
            raise TypeError(f"{self.__name__}: argument {name} expects {kind}, got all outputs of {value!r}; select one")
        if isinstance(value, Expression):
            if not isinstance(value, Reference):
                raise TypeError(
                    f"argument {name}: the expression {value!r} is allowed only in conditions; compute it inside {self.__name__}"
                )
            got = graph.current().scope.kind(value)
            if not kind.accepts(got):
                raise TypeError(f"{self.__name__}: argument {name} expects {kind}, got {value!r} of type {got}")
        elif kind.name == "table" and hasattr(value, "to_csv"):
            raise TypeError(
                f"{self.__name__}: argument {name} is a data frame, which cannot be embedded in a workflow; pass it as a workflow input"
            )
        elif not (kind.matches(value) or kind.is_file and isinstance(value, str)):
            raise TypeError(f"{self.__name__}: argument {name} expects {kind}, got {value!r}")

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
    def _has_single_output(self) -> bool:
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
        if self._has_single_output:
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
        return f"{graph.location_of(self.function)}: {self.__name__}"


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


@overload
def operator(function: Callable[P, R], /) -> Operator[P, R]: ...


@overload
def operator(**options: Any) -> Callable[[Callable[P, R]], Operator[P, R]]: ...


def operator(function: Callable[..., Any] | None = None, /, **options: Any) -> Any:
    """Decorate a function so that calling it in a workflow adds a step. Anywhere else it runs normally.

    Annotations declare the inputs and outputs: `weir.Table`, `weir.File`, `weir.Folder`, `weir.Model`, `float`, `int`,
    `str`, `bool`, lists and dictionaries. For several outputs, return a `NamedTuple` or a dataclass.

    Args:
        function: The function, when the decorator is used without arguments.
        **options: Step options, such as `retries=2`, `cache=True` or `resources={"memory": "2GiB"}`.
    """
    if function is None:
        return lambda function: Operator(function, options)
    return Operator(function)
