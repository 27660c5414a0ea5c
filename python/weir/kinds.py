"""The input and output types of Python operators and workflows: tables, files, models and plain values."""

from __future__ import annotations

import json
import types
import typing
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, Union

from weir import frames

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

        An operator receives a path. It returns a path, an ONNX model object, or a fitted LightGBM, XGBoost or scikit-learn model.
        """


@dataclass(frozen=True)
class Kind:
    """The type of a value that is passed between steps."""

    # A file kind ("table", "file", "folder", "model"), a value kind ("number", "integer", "boolean", "string", "list")
    # or "any". Built-in operators have more kinds, such as "dataset".
    name: str
    optional: bool = False
    # For a list of files, such as a loop's output, the kind of each element.
    items: str = ""

    @property
    def is_file(self) -> bool:
        return self.name in FILE_KINDS

    def accepts(self, other: Kind) -> bool:
        """Report whether a value of kind `other` is assignable to this kind."""
        if "any" in (self.name, other.name) or self.name == other.name:
            return True
        if self.is_file:
            return other.name == "file" or self.name == "file" and other.is_file
        return (self.name, other.name) in (("number", "integer"), ("string", "integer"), ("string", "number"))

    def read(self, text: str) -> Any:
        """Parse a command-line argument."""
        if self.optional and text == "null":
            return None
        if self.name == "table":
            return frames.read(Path(text))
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
            return [None if item is None else Kind(self.items).read(item) for item in value]
        return float(value) if self.name == "number" and isinstance(value, int) else value

    def write(self, value: Any) -> str:
        """Format a plain value as a command-line argument."""
        return str(value) if self.is_file or isinstance(value, str) else json.dumps(value, ensure_ascii=False)

    def matches(self, value: Any) -> bool:
        """Report whether a value has this kind. NumPy scalars count as numbers."""
        if value is None:
            return self.optional or self.name == "any"
        if self.name == "table":
            return hasattr(value, "to_csv")
        if self.name in ("file", "folder"):
            return isinstance(value, (str, Path))
        value = to_builtin(value)
        expected: Any = {"number": (int, float), "integer": int, "boolean": bool, "string": str, "list": (list, tuple, dict)}.get(
            self.name, object
        )
        return isinstance(value, expected) and (not isinstance(value, bool) or self.name not in ("number", "integer"))

    def __str__(self) -> str:
        return {"list": "list or dictionary", "any": "value"}.get(self.name, self.name)


FILE_KINDS = ("table", "file", "folder", "model")
ANY = Kind("any")


def to_builtin(value: Any) -> Any:
    """Convert a NumPy or PyTorch value to built-in types."""
    return value.tolist() if hasattr(value, "tolist") and not hasattr(value, "to_csv") else value


def kind_of(annotation: Any) -> Kind | None:
    """Return the kind for an annotation, or None if such values cannot be passed between steps."""
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is typing.Annotated:
        return kind_of(arguments[0])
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
    }
    if base in named:
        return Kind(named[base])
    if base.__module__.partition(".")[0] == "pandas" and base.__name__ == "DataFrame":
        return Kind("table")
    if issubclass(base, Path):
        return Kind("file")
    if issubclass(base, (list, tuple, dict)) or base.__module__ in ("collections.abc", "typing"):
        items = kind_of(arguments[0]) if arguments and not issubclass(base, dict) else None
        return Kind("list", items=items.name if items and items.is_file else "")
    return None
