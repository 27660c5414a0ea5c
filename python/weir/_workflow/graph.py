"""Trace a Python workflow: record its steps in the order in which its function calls them.

While the function runs, a `Reference` stands in for each input and step output, and an `Expression` combines references
into a condition. `Graph` collects the steps. Start with `tracing`.
"""

from __future__ import annotations

import contextlib
import json
import operator
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NoReturn, SupportsIndex

from weir._shared.values import encode
from weir._workflow.function import Function, Location
from weir.kinds import ANY, Kind

PACKAGE = Path(__file__).parents[1]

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
        first = left[0] if (left[1] >= level and level != 4) or left[1] > level else f"({left[0]})"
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
        return current().placeholder(self) if is_tracing() else repr(self)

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


class LoopVariable(Reference):
    """A placeholder for the current value of a loop. `name` is empty unless the loop is a grid."""

    def __init__(self, loop: Step, name: str = "") -> None:
        super().__init__(None, ("each", name) if name else ("each",))
        self._loop, self._name = loop, name

    def check_visible(self, scope: Scope) -> None:
        """Raise TypeError unless the variable's name denotes it in a scope. In a workflow, the innermost loop takes precedence."""
        owners = [outer.owner for outer in scope.enclosing() if outer.owner]
        subject = f"{self._name or 'item'} of the loop at {self._loop.location}"
        if self._loop not in owners:
            raise TypeError(f"{subject}: used outside its block; move the step into it, or use the outputs of its steps")
        for inner in owners[: owners.index(self._loop)]:
            if "each" in inner.options and self._is_hidden_by(inner.options["each"]):
                raise TypeError(
                    f"{subject}: hidden by the loop at {inner.location}; "
                    "give the values of that loop a name of their own, as in weir.each(size=[1, 2]) and loop.size"
                )

    def _is_hidden_by(self, values: Any) -> bool:
        if isinstance(values, Mapping):
            return self._name in values
        items = encode(values) if isinstance(values, (list, tuple)) else ()
        return not self._name or any(isinstance(item, Mapping) and self._name in item for item in items)


def _write(operand: Any, names: Namer) -> tuple[str, int]:
    if isinstance(operand, Expression):
        return operand._write(names)
    if operand is None:
        return "nil", _HIGHEST
    if isinstance(operand, bool):
        return str(operand).lower(), _HIGHEST
    if isinstance(operand, (int, float, str, list, tuple)):
        return json.dumps(operand, ensure_ascii=False), _HIGHEST  # Conditions do not join surrogate pairs.
    raise TypeError(f"condition: unsupported operand {operand!r}")


@dataclass(eq=False)
class Scope:
    """Steps that can refer to each other: those of a workflow or of a loop in it."""

    steps: list[Step] = field(default_factory=list)
    owner: Step | None = None  # the loop or nested workflow that contains these steps

    def enclosing(self) -> list[Scope]:
        """Return this scope and its enclosing scopes."""
        return [self, *(self.owner.scope.enclosing() if self.owner else ())]

    def walk(self) -> Iterator[Step]:
        """Yield the steps, recursively."""
        for step in self.steps:
            yield step
            if step.inner:
                yield from step.inner.walk()

    def kind(self, reference: Reference) -> Kind:
        """Return a reference's kind in this scope. Outside a loop, the loop's outputs are lists."""
        exited = [scope for scope in reference.step.scope.enclosing() if scope not in self.enclosing()] if reference.step else []
        return Kind("list") if any(scope.owner and "each" in scope.owner.options for scope in exited) else reference.kind

    def name(self, reference: Reference) -> str:
        """Return a reference's name in this scope, such as steps.clean.table."""
        return ".".join([*(reference.step.path(self) if reference.step else ()), *reference.names])


@dataclass(eq=False)
class Step:
    """A workflow step. A step with nested steps holds them in an inner scope."""

    name: str
    scope: Scope
    location: Location
    # The built-in operator, such as "split". Empty for a Python function or a step with nested steps.
    operator: str = ""
    settings: Mapping[str, Any] = field(default_factory=dict)
    # The step's other fields, such as retries and after.
    options: dict[str, Any] = field(default_factory=dict)
    # The user function that the step calls, and its arguments.
    function: Function | None = None
    arguments: Mapping[str, Any] = field(default_factory=dict)
    inner: Scope | None = None

    def path(self, origin: Scope) -> list[str]:
        """Return the parts of the step's qualified name, such as steps.trial.train."""
        visible, names, scope = origin.enclosing(), [self.name], self.scope
        while scope not in visible and scope.owner:
            names.insert(0, scope.owner.name)
            scope = scope.owner.scope
        return ["steps", *names]


class Outputs:
    """The outputs of a step, by name."""

    # The output kinds by name. If empty, any name is accepted, because the outputs are known only at run time.
    _kinds: Mapping[str, str] = {}

    def __init__(self, step: Step, kinds: Mapping[str, Kind] | None = None) -> None:
        self._step = step
        self._outputs = {name: Kind(kind) for name, kind in self._kinds.items()} if kinds is None else dict(kinds)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return self[name]

    def __getitem__(self, name: str) -> Any:
        if not isinstance(name, str):
            return list(self)[name]
        if name not in self._outputs and self._outputs:
            raise AttributeError(f"step {self._step.name}: unknown output {name!r} (available: {', '.join(self._outputs)})")
        return Reference(self._step, (name,), self._outputs.get(name, ANY))

    def __iter__(self) -> Iterator[Any]:
        return (self[name] for name in self._outputs)

    def __repr__(self) -> str:
        return f"<step {self._step.name}: {', '.join(self._outputs) or 'outputs by name'}>"


class Graph:
    """A workflow under construction."""

    def __init__(self) -> None:
        self.root = Scope()
        self.scope = self.root
        self._options: list[dict[str, Any]] = [{}]  # a stack of options for new steps, innermost last
        self._placeholders: list[Reference] = []
        self._names: set[str] = set()

    def add(self, step_name: str, options: Mapping[str, Any], **fields: Any) -> Step:
        """Add a step named after its operator, with a numeric suffix if that name is taken."""
        options = _merge(self._options[-1], options)
        name = options.pop("step", None) or self._unique_name(step_name)
        if name in self._names:
            raise ValueError(f"step {name!r}: duplicate name; step names must be unique")
        self._names.add(name)
        step = Step(name, self.scope, caller_location(), options=options, **fields)
        for reference in self.references([step.settings, step.arguments, options]):
            if isinstance(reference, LoopVariable):
                reference.check_visible(self.scope)
        self.scope.steps.append(step)
        return step

    def _unique_name(self, name: str) -> str:
        name = re.sub(r"[^a-z0-9]+", "_", name.lower()).strip("_")[:50] or "step"
        return next(n for n in [name, *(f"{name}_{i}" for i in range(2, 10_000))] if n not in self._names)

    @contextlib.contextmanager
    def nested_in(self, step: Step) -> Iterator[None]:
        """Nest the steps that are added within the context under `step`."""
        step.inner, outer = Scope(owner=step), self.scope
        self.scope = step.inner
        self._options.append({})
        try:
            yield
        finally:
            self.scope = outer
            self._options.pop()

    @contextlib.contextmanager
    def with_options(self, options: Mapping[str, Any]) -> Iterator[None]:
        """Apply options to the steps that are added within the context."""
        self._options.append(_merge(self._options[-1], options))
        try:
            yield
        finally:
            self._options.pop()

    def placeholder(self, reference: Reference) -> str:
        """Return a placeholder for a reference inside a string. It is resolved when the workflow is serialized."""
        self._placeholders.append(reference)
        return f"\x02{len(self._placeholders) - 1}\x03"

    def split(self, text: str) -> list[str | Reference]:
        """Split a string into its plain parts and the references between them."""
        parts = re.split("\x02([0-9]+)\x03", text)
        return [self._placeholders[int(part)] if i % 2 else part for i, part in enumerate(parts)]

    def interpolate(self, text: str, replace: Callable[[Reference], str]) -> str:
        """Replace the placeholders in a string and escape the rest of it."""
        result = ""
        for part in self.split(text):
            written = replace(part) if isinstance(part, Reference) else part.replace("${", "$${")
            if result.endswith("$") and written.startswith("${"):  # Together they would be the escape $${.
                raise ValueError(f"{part!r}: cannot directly follow '$' in a string; put a space between them")
            result += written
        return result

    def references(self, value: Any) -> Iterator[Reference]:
        """Yield all references in a setting's value."""
        if isinstance(value, Expression):
            yield from value.references()
        elif isinstance(value, str):
            yield from (part for part in self.split(value) if isinstance(part, Reference))
        elif isinstance(value, Mapping):
            for item in value.values():
                yield from self.references(item)
        elif isinstance(value, (list, tuple)):
            for item in value:
                yield from self.references(item)


def _merge(outer: Mapping[str, Any], inner: Mapping[str, Any]) -> dict[str, Any]:
    """Merge step options. Conditions and `after` lists accumulate."""
    merged = {**outer, **{name: value for name, value in inner.items() if value is not None}}
    if "when" in outer and "when" in merged and inner.get("when") is not None:
        merged["when"] = _conjoin(outer["when"], inner["when"])
    if "after" in merged:
        merged["after"] = [*_as_list(outer.get("after")), *_as_list(inner.get("after"))]
    return merged


def _conjoin(first: Any, second: Any) -> Any:
    if isinstance(first, str) or isinstance(second, str):
        raise TypeError("weir.when: a nested condition cannot be a string; use an expression such as weir.when(scores.rmse < 100)")
    return first & second


def _as_list(steps: Any) -> list[Any]:
    if steps is None:
        return []
    return list(steps) if isinstance(steps, Iterable) and not isinstance(steps, (Expression, Outputs, str)) else [steps]


_current: ContextVar[Graph | None] = ContextVar("weir-graph", default=None)


def is_tracing() -> bool:
    """Report whether a workflow function is being traced, in which case operator calls become steps."""
    return _current.get() is not None


def current() -> Graph:
    graph = _current.get()
    if graph is None:
        raise TypeError("steps can only be defined inside a @weir.workflow function")
    return graph


@contextlib.contextmanager
def tracing() -> Iterator[Graph]:
    """Trace operator calls as the steps of a new workflow."""
    graph = Graph()
    token = _current.set(graph)
    try:
        yield graph
    finally:
        _current.reset(token)


def caller_location() -> Location:
    """Return the location of the nearest caller outside this package."""
    frame = sys._getframe(1)
    while frame.f_back and (PACKAGE in Path(frame.f_code.co_filename).parents or frame.f_code.co_filename == contextlib.__file__):
        frame = frame.f_back
    return Location(frame.f_code.co_filename, frame.f_lineno)
