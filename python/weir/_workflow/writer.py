"""Serialize a workflow's steps as YAML, and collect the code to upload with them."""

from __future__ import annotations

import functools
import os
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from weir._shared import values
from weir._workflow import source, yamlformat
from weir._workflow.function import Location
from weir._workflow.graph import Expression, Graph, Outputs, Reference, Scope, Step
from weir._workflow.spec import DefinitionError
from weir._workflow.yamlformat import Verbatim
from weir.kinds import Kind, to_builtin

# The glob that matches a function's file output, by kind. See weir._task.call.store.
PATTERNS = {"table": "{}.*", "array": "{}.npy", "model": "{}.*", "file": "{}/*", "folder": "{}"}


class Writer:
    """Serializes the steps of a graph."""

    def __init__(self, graph: Graph, directory: Path | None) -> None:
        self._graph = graph
        self.directory = directory
        self.files: dict[str, str] = {}
        self.lines: list[str] = []
        self.locations: list[Location | None] = []

    def field(self, name: str, value: Any, indent: int = 0, location: Location | None = None, scope: Scope | None = None) -> None:
        """Write a field on one line if it fits, and otherwise as a block."""
        self._resolved_field(name, self._resolve(value, scope or self._graph.root), indent, location)

    def input(self, name: str, declaration: Mapping[str, Any], location: Location) -> None:
        """Write the declaration of an input. A default cannot contain references, so its strings are not escaped."""
        root = self._graph.root
        keep_none = not any(names == ("inputs", name) or names[0] == "each" for names in self._read_by_settings(root))
        given = {key: value for key, value in declaration.items() if value is not None}
        self._resolved_field(name, self._resolve(given, root, keep_none=keep_none, escape=False), 2, location)

    def _resolved_field(self, name: str, value: Any, indent: int, location: Location | None) -> None:
        for line in yamlformat.field(name, value, indent):
            self.line(line, location)

    def _read_by_settings(self, scope: Scope) -> list[tuple[str, ...]]:
        """Return the paths of the values that become settings of built-in operators, where None stands for the default."""
        settings = [step.settings for step in scope.walk() if step.operator != "command"]
        return [reference.names for reference in self._graph.references(settings)]

    def name(self, reference: Reference, scope: Scope) -> str:
        """Return a reference's name in a scope."""
        return scope.name(reference)

    def embedded(self, reference: Reference, scope: Scope) -> str:
        """Return a reference's interpolation syntax for use inside a string."""
        return f"${{{self.name(reference, scope)}}}"

    def after(self, other: Any, scope: Scope) -> str:
        """Return the name of a dependency in a scope."""
        step = step_of(other)
        return str(other) if step is None else step.path(scope)[1]

    def line(self, text: str = "", location: Location | None = None, indent: int = 0) -> None:
        """Write a line, and record the location in user code that it comes from."""
        self.lines.append(" " * indent + text)
        self.locations.append(location)

    def steps(self, steps: Iterable[Step], indent: int = 2) -> None:
        """Write steps."""
        for i, step in enumerate(steps):
            if i and indent == 2:
                self.line()
            self.line(f"{step.name}:", step.location, indent)
            try:
                self._step(step, indent + 2)
            except DefinitionError:  # A nested step has already added its location.
                raise
            except (TypeError, ValueError) as error:
                raise DefinitionError(f"{step.location}: {error}") from error

    def _step(self, step: Step, indent: int) -> None:
        def write(name: str, value: Any) -> None:
            self.field(name, value, indent, step.location, step.scope)

        # "where" is also a setting of transform, so Python calls the option "nodes".
        options = {"where" if name == "nodes" else name: value for name, value in step.options.items()}
        # These are settings of the command, which a Python function can only pass as options.
        gang = {
            name: value for name in ("processes", "checkpoints", "stall", "reproducible") if (value := options.pop(name, None)) is not None
        }
        description, when, after = (options.pop(name, None) for name in ("description", "when", "after"))
        if description:
            write("description", description)
        if step.inner is None:
            write("operator", step.operator or "command")
        if when is not None:
            write("when", Verbatim(when.text(lambda reference: self.name(reference, step.scope)) if isinstance(when, Expression) else when))
        if names := list(dict.fromkeys(name for other in after or () if (name := self.after(other, step.scope)))):
            write("after", names)
        if step.inner is not None and "each" in options:
            keep_none = not any(path[0] == "each" for path in self._read_by_settings(step.inner))
            self._resolved_field("each", self._resolve(options.pop("each"), step.scope, keep_none=keep_none), indent, step.location)
        for name, value in options.items():
            write(name, value)
        if step.inner is not None:
            self.line("steps:", step.location, indent)
            self.steps(step.inner.steps, indent + 2)
            return
        settings = self._command(step) if step.function else dict(step.settings)
        if isinstance(settings.get("model"), type):
            settings["model"] = {"class": settings["model"]}
        settings |= gang
        if settings:
            write("with", settings)

    def _command(self, step: Step) -> dict[str, Any]:
        """Return the settings of the command that calls a function."""
        assert step.function is not None
        command: list[Any] = ["python3", "-m", "weir", self._include_code(step.function.function)]
        for name, value in step.arguments.items():
            if "." not in name and _is_default(step.function.signature.parameters[name].default, value):
                continue
            if isinstance(value, (Mapping, list, tuple)) and (nested := list(self._graph.references(values.encode(value)))):
                raise TypeError(f"argument {name}: {nested[0]!r} cannot be part of a list or dictionary; pass it as an argument of its own")
            command += [f"--{name}", value if isinstance(value, Reference) else step.function.arguments[name].write(value)]
        files = {name: PATTERNS[kind.name].format(name) for name, kind in (step.function.outputs or {}).items() if kind.is_file}
        return {"command": command, **({"files": files} if files else {})}

    def _include_code(self, definition: Any) -> str:
        """Add the code of a function or class to the upload, and return its reference."""
        found = source.locate(definition, self.directory)
        if found.directory is not None:
            if self.directory is not None and found.directory.resolve() != self.directory.resolve():
                raise TypeError(
                    f"{definition.__name__}: defined outside the workflow's code directory {self.directory}; move its source file there"
                )
            self.directory = found.directory
        self.files |= found.files
        return found.reference

    def _resolve(self, value: Any, scope: Scope, *, keep_none: bool = False, escape: bool = True) -> Any:
        """Return a value with its references replaced by interpolation strings. Unless `keep_none` is set, mappings omit None."""
        resolve = functools.partial(self._resolve, scope=scope, keep_none=keep_none, escape=escape)
        if values.is_record(value):  # Unlike in settings, None is kept, because the field's default may differ.
            return {name: resolve(item) for name, item in values.members(value).items()}
        value = values.encode(value) if values.needs_decoding(type(value)) else to_builtin(value)
        if isinstance(value, Reference):
            return f"${{{self.name(value, scope)}}}"
        if isinstance(value, Expression):
            raise TypeError(f"{value!r}: expressions are allowed only in conditions; compute the value in a @weir.operator function")
        if isinstance(value, Outputs):
            raise TypeError(f"{value!r} has several outputs; select one")
        if isinstance(value, Verbatim) or value is None or isinstance(value, (bool, int, float)):
            return value
        if isinstance(value, (str, os.PathLike)):
            text = os.fspath(value)
            return self._graph.interpolate(text, lambda reference: self.embedded(reference, scope)) if escape else text
        if isinstance(value, Mapping):
            return {str(name): resolve(item) for name, item in value.items() if keep_none or item is not None}
        if isinstance(value, (list, tuple, set, range)):
            return [resolve(item) for item in value]
        if hasattr(value, "forward") and isinstance(value, type):  # a PyTorch module class
            return self._include_code(value).replace(".py:", ":")
        raise TypeError(f"cannot use {value!r} in a workflow: unsupported type {type(value).__name__}")


def step_of(other: Any) -> Step | None:
    """Return the step that an `after` entry refers to, or None if the entry is a step name."""
    if isinstance(other, Outputs):
        return other._step
    if isinstance(other, Reference) and other.step:
        return other.step
    if isinstance(other, str):
        return None
    raise TypeError(f"after: expected a step's return value or name, got {other!r}")


def _is_default(default: Any, value: Any) -> bool:
    return not isinstance(value, Expression) and type(default) is type(value) and bool(default == value)


def inputs_of(parameters: Mapping[str, tuple[Kind, Any]]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the name and declaration of each workflow input."""
    for name, (kind, default) in parameters.items():
        yield name, {"type": "file" if kind.is_file else kind.name, "items": kind.scalars or None, "default": default}
