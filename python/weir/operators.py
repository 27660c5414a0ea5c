"""Python functions as workflow steps. Start with `operator`."""

from __future__ import annotations

import functools
import typing
from collections.abc import Callable, Mapping
from typing import Any, Generic, ParamSpec, TypeVar, overload

from weir._shared import values
from weir._workflow import graph
from weir._workflow.function import Function
from weir._workflow.graph import Expression, Reference
from weir.kinds import Kind

P = ParamSpec("P")
R = TypeVar("R")


class Operator(Function, Generic[P, R]):
    """A function that adds a step when a workflow calls it, and runs normally anywhere else."""

    def __init__(self, function: Callable[P, R], options: Mapping[str, Any] | None = None) -> None:
        super().__init__(function, options)
        functools.update_wrapper(self, function)

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        return typing.cast(R, self._step(args, kwargs) if graph.is_tracing() else self.function(*args, **kwargs))

    def _step(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Any:
        """Add a step to the current workflow and return references to its outputs."""
        arguments: dict[str, Any] = {}
        for name, value in self.signature.bind(*args, **kwargs).arguments.items():
            arguments |= self._split(name, value)
        for name, value in arguments.items():
            if self.arguments[name].name in ("table", "file") and _is_dataset(value):
                arguments[name] = _as_table(value)
            self._check(name, arguments[name])
        step = graph.current().add(self.__name__, self.options, function=self, arguments=arguments)
        if self.outputs is None:
            return graph.Outputs(step, {})
        if self.has_single_output:
            name, kind = next(iter(self.outputs.items()))
            return Reference(step, (name,), kind)
        return graph.Outputs(step, self.outputs)

    def _split(self, name: str, value: Any) -> dict[str, Any]:
        """Return the arguments for a parameter: one per field if it takes a dataclass, and otherwise one."""
        record, is_list = self.record_of(name)
        if record and isinstance(value, graph.Outputs):
            members = {field: value[field] for field in values.fields(record)}
        elif record and not is_list and isinstance(value, record):
            members = values.members(value)
        else:
            members = {}
        return {f"{name}.{field}": member for field, member in members.items()} or {name: value}

    def _check(self, name: str, value: Any) -> None:
        """Check an argument's type before anything runs."""
        kind = self.arguments[name]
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
        elif kind.name == "array" and kind.matches(value) and value is not None:
            raise TypeError(
                f"{self.__name__}: argument {name} is an array, which cannot be embedded in a workflow; pass it as a workflow input"
            )
        elif not (kind.matches(value) or (kind.is_file and isinstance(value, str))):
            raise TypeError(f"{self.__name__}: argument {name} expects {kind}, got {value!r}")


def _is_dataset(value: Any) -> bool:
    return isinstance(value, Reference) and graph.current().scope.kind(value).name == "dataset"


def _as_table(dataset: Reference) -> Reference:
    """Add a step that writes the records of a split's set, which is only a selection from files, as a table.

    The table keeps the format of those files, so that its columns get the types that they have in the whole table.
    """
    step = graph.current().add(f"{dataset.names[-1]}_table", {}, operator="transform", settings={"data": dataset, "to": "auto"})
    return Reference(step, ("table",), Kind("file"))


@overload
def operator(function: Callable[P, R], /) -> Operator[P, R]: ...


@overload
def operator(**options: Any) -> Callable[[Callable[P, R]], Operator[P, R]]: ...


def operator(function: Callable[..., Any] | None = None, /, **options: Any) -> Any:
    """Decorate a function so that calling it in a workflow adds a step. Anywhere else it runs normally.

    Annotations declare the inputs and outputs: `weir.Table`, `weir.File`, `weir.Folder`, `weir.Model`, NumPy arrays,
    `float`, `int`, `str`, `bool`, lists, dictionaries, dates and times, enums and dataclasses. For several outputs, return a
    `NamedTuple` or a dataclass.

    Args:
        function: The function, when the decorator is used without arguments.
        **options: Step options, such as `retries=2`, `cache=True` or `resources={"memory": "2GiB"}`.
    """
    if function is None:
        return lambda function: Operator(function, options)
    return Operator(function)
