"""Placeholders for step outputs, and expressions over them, used while a workflow is being defined."""

from __future__ import annotations

import json
import operator
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, NoReturn, SupportsIndex

from weir.kinds import ANY, Kind

if TYPE_CHECKING:
    from weir.graph import Step

Namer = Callable[["Reference"], str]  # formats a reference, such as steps.clean.table

# The precedence and the local implementation of each operator in conditions.
_OPERATORS: dict[str, tuple[int, Callable[[Any, Any], Any]]] = {
    "or": (1, lambda a, b: a or b),
    "and": (2, lambda a, b: a and b),
    "==": (4, operator.eq),
    "!=": (4, operator.ne),
    "<": (4, operator.lt),
    "<=": (4, operator.le),
    ">": (4, operator.gt),
    ">=": (4, operator.ge),
    "in": (4, lambda a, b: a in b),
    "+": (5, operator.add),
    "-": (5, operator.sub),
    "*": (6, operator.mul),
    "/": (6, operator.truediv),
    "%": (6, operator.mod),
}
_NOT = 7
_HIGHEST = 8


class Expression:
    """An expression that a condition evaluates at run time, such as `scores.rmse < 100`."""

    def __init__(self, symbol: str, *operands: Any) -> None:
        self._symbol, self._operands = symbol, operands

    def text(self, names: Namer) -> str:
        """Return the expression in workflow syntax."""
        return self._write(names)[0]

    def value(self, resolve: Callable[[Reference], Any]) -> Any:
        """Evaluate the expression."""
        values = [operand.value(resolve) if isinstance(operand, Expression) else operand for operand in self._operands]
        return not values[0] if self._symbol == "not" else _OPERATORS[self._symbol][1](*values)

    def references(self) -> Iterator[Reference]:
        for operand in self._operands:
            if isinstance(operand, Expression):
                yield from operand.references()

    def _write(self, names: Namer) -> tuple[str, int]:
        """Return the expression's text and its precedence."""
        if self._symbol == "not":
            text, precedence = _write(self._operands[0], names)
            return (f"not {text}" if precedence == _HIGHEST else f"not ({text})"), _NOT
        level = _OPERATORS[self._symbol][0]
        left, right = (_write(operand, names) for operand in self._operands)
        first = left[0] if left[1] >= level and level != 4 or left[1] > level else f"({left[0]})"
        second = right[0] if right[1] > level else f"({right[0]})"
        return f"{first} {self._symbol} {second}", level

    def __lt__(self, other: Any) -> Expression:
        return Expression("<", self, other)

    def __le__(self, other: Any) -> Expression:
        return Expression("<=", self, other)

    def __gt__(self, other: Any) -> Expression:
        return Expression(">", self, other)

    def __ge__(self, other: Any) -> Expression:
        return Expression(">=", self, other)

    def __eq__(self, other: Any) -> Expression:  # type: ignore[override]
        return Expression("==", self, other)

    def __ne__(self, other: Any) -> Expression:  # type: ignore[override]
        return Expression("!=", self, other)

    def __add__(self, other: Any) -> Expression:
        return Expression("+", self, other)

    def __radd__(self, other: Any) -> Expression:
        return Expression("+", other, self)

    def __sub__(self, other: Any) -> Expression:
        return Expression("-", self, other)

    def __rsub__(self, other: Any) -> Expression:
        return Expression("-", other, self)

    def __mul__(self, other: Any) -> Expression:
        return Expression("*", self, other)

    def __rmul__(self, other: Any) -> Expression:
        return Expression("*", other, self)

    def __truediv__(self, other: Any) -> Expression:
        return Expression("/", self, other)

    def __rtruediv__(self, other: Any) -> Expression:
        return Expression("/", other, self)

    def __mod__(self, other: Any) -> Expression:
        return Expression("%", self, other)

    def __and__(self, other: Any) -> Expression:
        return Expression("and", self, other)

    def __rand__(self, other: Any) -> Expression:
        return Expression("and", other, self)

    def __or__(self, other: Any) -> Expression:
        return Expression("or", self, other)

    def __ror__(self, other: Any) -> Expression:
        return Expression("or", other, self)

    def __invert__(self) -> Expression:
        return Expression("not", self)

    __hash__ = object.__hash__

    def __format__(self, format_spec: str) -> str:
        raise TypeError(f"{self!r}: expressions are allowed only in conditions; compute the value in a @weir.operator function")

    def __bool__(self) -> bool:
        raise TypeError(
            f"{self!r}: not known until the workflow runs; use 'with weir.when(…):' instead of 'if', and combine conditions with &, | and ~"
        )

    def __repr__(self) -> str:
        left = " ".join(repr(operand) for operand in self._operands[:-1])
        return f"{left} {self._symbol} {self._operands[-1]!r}".strip()


class Reference(Expression):
    """A placeholder for a step output or a workflow input."""

    def __init__(self, step: Step | None, names: tuple[str, ...], kind: Kind = ANY) -> None:
        super().__init__("")
        # The step that produces the value, or None for workflow inputs and loop variables.
        self.step = step
        # The path of the value: ("inputs", "rate"), ("each", "rate"), or the name of the step's output.
        self.names = names
        self.kind = kind

    def value(self, resolve: Callable[[Reference], Any]) -> Any:
        return resolve(self)

    def references(self) -> Iterator[Reference]:
        yield self

    def _write(self, names: Namer) -> tuple[str, int]:
        return names(self), _HIGHEST

    def __str__(self) -> str:
        """Return a placeholder for the value inside a string."""
        from weir import graph

        return graph.current().placeholder(self) if graph.is_tracing() else repr(self)

    def __format__(self, format_spec: str) -> str:
        if format_spec:
            raise TypeError(f"{self!r}: not known until the workflow runs, so the format {format_spec!r} cannot be applied")
        return str(self)

    def __repr__(self) -> str:
        return ".".join([*([self.step.name] if self.step else []), *self.names])

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("__"):
            raise AttributeError(name)
        raise AttributeError(
            f"{self!r}: this {self.kind} does not exist until the workflow runs; access {name!r} in a @weir.operator function"
        )

    def __getitem__(self, name: Any) -> NoReturn:
        raise TypeError(f"{self!r}: this {self.kind} does not exist until the workflow runs; index it in a @weir.operator function")

    def __iter__(self) -> NoReturn:
        raise TypeError(f"{self!r}: not known until the workflow runs; loop over it using 'with weir.each({self!r}) as item:'")

    def __index__(self) -> SupportsIndex:
        raise TypeError(f"{self!r}: not known until the workflow runs")


def _write(operand: Any, names: Namer) -> tuple[str, int]:
    if isinstance(operand, Expression):
        return operand._write(names)
    if isinstance(operand, bool):
        return str(operand).lower(), _HIGHEST
    if isinstance(operand, (int, float, str, list, tuple)):
        return json.dumps(operand), _HIGHEST
    raise TypeError(f"condition: unsupported operand {operand!r}")
