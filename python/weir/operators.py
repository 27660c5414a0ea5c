"""Python functions as workflow steps. Start with `operator`."""

from __future__ import annotations

import functools
import typing
from collections.abc import Callable, Mapping
from typing import Any, Generic, ParamSpec, TypeVar, overload

from weir import graph
from weir.function import Function
from weir.graph import Expression, Reference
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
        bound = self.signature.bind(*args, **kwargs)
        for name, value in bound.arguments.items():
            if self.parameters[name].name in ("table", "file") and _is_dataset(value):
                value = bound.arguments[name] = _as_table(value)  # noqa: PLW2901
            self._check(name, value)
        step = graph.current().add(self.__name__, self.options, function=self, arguments=dict(bound.arguments))
        if self.outputs is None:
            return graph.Outputs(step, {})
        if self.has_single_output:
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

    Annotations declare the inputs and outputs: `weir.Table`, `weir.File`, `weir.Folder`, `weir.Model`, `float`, `int`,
    `str`, `bool`, lists and dictionaries. For several outputs, return a `NamedTuple` or a dataclass.

    Args:
        function: The function, when the decorator is used without arguments.
        **options: Step options, such as `retries=2`, `cache=True` or `resources={"memory": "2GiB"}`.
    """
    if function is None:
        return lambda function: Operator(function, options)
    return Operator(function)
