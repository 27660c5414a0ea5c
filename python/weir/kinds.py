"""The input and output types of Python operators and workflows: tables, arrays, files, models and values."""

from __future__ import annotations

import dataclasses
import datetime as dt
import enum
import json
import types
import typing
import warnings
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, Union

from weir import frames
from weir._shared import arrays, values

if TYPE_CHECKING:
    import pandas

    Table: TypeAlias = pandas.DataFrame
    File: TypeAlias = Path
    Folder: TypeAlias = Path
    Model: TypeAlias = Any
else:

    class Table:
        """Annotation for a pandas data frame. It is passed between steps as Parquet, or as CSV if the node cannot write Parquet."""

    class File:
        """Annotation for the path of a file."""

    class Folder:
        """Annotation for the path of a directory."""

    class Model:
        """Annotation for a model.

        An operator receives a path. It returns a path, an ONNX model object, or a fitted object with `predict`.
        """


@dataclasses.dataclass(frozen=True)
class Kind:
    """The type of a value that is passed between steps."""

    # A file kind ("table", "array", "file", "folder", "model"), a value kind ("number", "integer", "boolean", "string",
    # "list") or "any". Built-in operators have more kinds, such as "dataset".
    name: str
    optional: bool = False
    # For a list of files, such as a loop's output, the kind of each element.
    items: str = ""
    # The type annotation to decode values as, if JSON lacks or alters its types. `name` is then the kind of their JSON
    # form.
    annotation: Any = None
    # For a list of strings, numbers or booleans, the kind of each element.
    scalars: str = dataclasses.field(default="", compare=False)

    @property
    def is_file(self) -> bool:
        return self.name in FILE_KINDS

    def accepts(self, other: Kind) -> bool:
        """Report whether a value of kind `other` is assignable to this kind."""
        if not values.is_assignable(self.annotation, other.annotation):
            return False
        if "any" in (self.name, other.name) or self.name == other.name:
            return True
        if (self.name, other.name) == ("array", "list"):
            return True
        if self.is_file:
            return other.name == "file" or (self.name == "file" and other.is_file)
        return (self.name, other.name) in (("number", "integer"), ("string", "integer"), ("string", "number"))

    def read(self, text: str) -> Any:
        """Parse a command-line argument."""
        if self.optional and text == "null":
            return None
        value = self._parse(text)
        try:
            return value if self.annotation is None else values.decode(self.annotation, value)
        except ValueError as error:
            if values.needs_decoding(self.annotation):
                raise
            warnings.warn(f"a value does not match its annotation {self}, and is passed as JSON decodes it: {error}", stacklevel=2)
            return value

    def _parse(self, text: str) -> Any:
        if self.name == "table":
            return frames.read(Path(text))
        if self.name == "array":
            return arrays.read(text)
        if self.is_file:
            return Path(text)
        if self.name == "string":
            return text
        try:
            value = json.loads(text)
        except ValueError:
            if self.name == "any":
                return text
            raise ValueError(f"expected {self}, got {text!r}") from None
        if self.items:
            return [None if item is None else Kind(self.items).read(Kind(self.items).write(item)) for item in value]
        return float(value) if self.name == "number" and isinstance(value, int) else value

    def write(self, value: Any) -> str:
        """Format a plain value as a command-line argument."""
        value = values.encode(value)
        is_text = isinstance(value, str) or (self.is_file and not isinstance(value, list))
        return str(value) if is_text else json.dumps(value, ensure_ascii=False)

    def matches(self, value: Any) -> bool:
        """Report whether a value has this kind. NumPy scalars count as numbers."""
        if value is None:
            return self.optional or self.name == "any"
        if self.name == "table":
            return hasattr(value, "to_csv")
        if self.name == "array":
            return arrays.is_array(value)
        if self.name in ("file", "folder"):
            return isinstance(value, (str, Path))
        # In Python 3.10, list[date] is an instance of type too.
        is_class = isinstance(self.annotation, type) and not typing.get_args(self.annotation)
        if is_class and values.needs_decoding(self.annotation):
            # A datetime is an instance of date, but is not read back as one.
            return isinstance(value, self.annotation) and not (self.annotation is dt.date and isinstance(value, dt.datetime))
        value = to_builtin(value)
        expected: Any = {"number": (int, float), "integer": int, "boolean": bool, "string": str, "list": (list, tuple, dict)}.get(
            self.name, object
        )
        return isinstance(value, expected) and (not isinstance(value, bool) or self.name not in ("number", "integer"))

    def __str__(self) -> str:
        if isinstance(self.annotation, type) and not typing.get_args(self.annotation):
            return self.annotation.__name__
        if self.annotation is not None:
            return str(self.annotation)
        return {"list": "list or dictionary", "any": "value"}.get(self.name, self.name)


FILE_KINDS = ("table", "array", "file", "folder", "model")
ANY = Kind("any")


def to_builtin(value: Any) -> Any:
    """Convert a NumPy or PyTorch value to built-in types."""
    return value.tolist() if hasattr(value, "tolist") and not hasattr(value, "to_csv") else value


def class_name(value: Any) -> str:
    """Return a class as it is written in a table."""
    value = to_builtin(value)
    if isinstance(value, bool):
        return json.dumps(value)
    return str(int(value) if isinstance(value, float) and value.is_integer() else value)


def kind_of(annotation: Any) -> Kind | None:
    """Return the kind for an annotation, or None if such values cannot be passed between steps."""
    kind = _stored_kind(annotation)
    is_required = values.needs_decoding(annotation)
    if kind is None or not (is_required or values.is_altered(annotation)):
        return kind
    annotation = values.without_none(annotation)
    if typing.get_origin(annotation) in (Union, types.UnionType):  # JSON does not record which of the types a value has.
        return None if is_required else kind
    return dataclasses.replace(kind, annotation=annotation)


def has_nested_files(annotation: Any, seen: tuple[Any, ...] = ()) -> bool:
    """Report whether an annotation has a table, array or file inside a dataclass, where JSON cannot hold it."""
    if arguments := typing.get_args(annotation):
        return any(has_nested_files(argument, seen) for argument in arguments)
    if not dataclasses.is_dataclass(annotation) or annotation in seen:
        return False
    kinds = {field: _stored_kind(field) for field in values.fields(annotation).values()}
    return any(kind is None or kind.is_file or kind.items or has_nested_files(field, (*seen, annotation)) for field, kind in kinds.items())


def _stored_kind(annotation: Any) -> Kind | None:
    """Return the kind in which values of an annotation are stored."""
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is typing.Annotated:
        return _stored_kind(arguments[0])
    if arrays.is_array_type(origin or annotation):
        return Kind("array")
    if origin in (Union, types.UnionType):
        rest = [argument for argument in arguments if argument is not type(None)]
        kinds = {kind_of(argument) for argument in rest}
        if None in kinds:
            return None
        names = {kind.name for kind in kinds if kind}
        name = names.pop() if len(names) == 1 else "number" if names == {"integer", "number"} else "any"
        return Kind(name, len(rest) < len(arguments))
    if origin is Literal:
        return kind_of(type(arguments[0]))
    if annotation is Any:
        return ANY
    base = origin or annotation
    if not isinstance(base, type):
        return None
    named = {
        Table: "table",
        File: "file",
        Folder: "folder",
        Model: "model",
        bool: "boolean",
        int: "integer",
        float: "number",
        str: "string",
        dt.date: "string",
        dt.datetime: "string",
        dt.time: "string",
        dt.timedelta: "number",
    }
    if base in named:
        return Kind(named[base])
    if issubclass(base, enum.Enum):
        kinds = {kind_of(type(values.encode(member))) for member in base}
        return kinds.pop() if len(kinds) == 1 else ANY
    if dataclasses.is_dataclass(base):
        return Kind("list")
    if base.__module__.partition(".")[0] == "pandas" and base.__name__ == "DataFrame":
        return Kind("table")
    if issubclass(base, Path):
        return Kind("file")
    if issubclass(base, (list, tuple, dict)) or base.__module__ in ("collections.abc", "typing"):
        items = kind_of(arguments[0]) if arguments and not issubclass(base, dict) else None
        is_scalar = items and base is not tuple and not items.optional and items.name in ("string", "integer", "number", "boolean")
        return Kind("list", items=items.name if items and items.is_file else "", scalars=items.name if items and is_scalar else "")
    return None
