"""Convert values between the functions of a local run as a cluster does between steps. Start with `as_output` and `as_argument`."""

from __future__ import annotations

import json
import math
import os
import shutil
from collections.abc import Mapping
from decimal import Decimal
from pathlib import Path
from typing import Any

from weir import frames
from weir._shared import arrays, values
from weir._task import call
from weir.kinds import Kind, to_builtin


def as_output(kind: Kind, name: str, value: Any) -> Any:
    """Return an output as the cluster would store it.

    A table makes a round trip through its file format. Files are copied, because the function may overwrite them later.
    """
    if value is None or not kind.is_file:
        return _json_round_trip(values.encode(value))
    directory = frames.temp_directory()
    if kind.name == "table":
        return frames.read(frames.write(value, str(directory / name)))
    if kind.name == "array":
        return arrays.read(str(arrays.write(value, str(directory / name))))
    path = call.model_file(value, str(frames.temp_directory() / name)) if kind.name == "model" else Path(value)
    if not path.exists():
        raise FileNotFoundError(f"output {name}: {path} does not exist")
    target = directory / call.output_path(kind, name, path)
    _outputs.add(target)
    return _duplicate(path, target)


def as_argument(kind: Kind, value: Any) -> Any:
    """Return an argument as the function would receive it, sharing no state with other functions."""
    if value is None:
        return kind.read("null") if not kind.is_file else None
    if kind.items:
        return [None if item is None else as_argument(Kind(kind.items), item) for item in value]
    if kind.name == "table":
        return value.copy() if frames.is_frame(value) else frames.read(Path(value))
    if kind.name == "array":
        return value.copy() if arrays.is_array(value) else kind.read(kind.write(value))
    value = _with_paths(value)
    return Path(value) if kind.is_file else kind.read(value if isinstance(value, str) else _encode(value))


def format_value(value: Any) -> str:
    """Format a value for string interpolation: a string unchanged, and anything else as JSON."""
    value = _with_paths(value)
    return value if isinstance(value, str) else _encode(value)


class _Literal(float):
    """A float that the cluster has parsed, and therefore formats as Go does."""

    def text(self) -> str:
        """Return the spelling of Go's encoding/json: 1 for 1.0, 0.00001 for 1e-05, and 1e-7 for 1e-07."""
        shortest = repr(float(self))
        if not self or 1e-6 <= abs(self) < 1e21:
            return format(Decimal(shortest), "f").removesuffix(".0")
        return shortest.replace("e-0", "e-")


def literal(value: Any) -> Any:
    """Return an input or a loop's values as they are after the cluster has parsed the workflow."""
    if isinstance(value, Mapping):
        return {name: literal(item) for name, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [literal(item) for item in value]
    value = values.encode(value)
    if isinstance(value, (list, dict)):
        return literal(value)
    return _Literal(value) if isinstance(value, float) and math.isfinite(value) else value


def _encode(value: Any) -> str:
    """Return JSON as a cluster writes it: without spaces, and with sorted keys."""
    value = to_builtin(value)
    if isinstance(value, _Literal):
        return value.text()
    if isinstance(value, (list, tuple)):
        return "[" + ",".join(map(_encode, value)) + "]"
    if isinstance(value, Mapping):
        members = {name if isinstance(name, str) else json.dumps(name): item for name, item in value.items()}
        return "{" + ",".join(f"{_encode(name)}:{_encode(members[name])}" for name in sorted(members)) + "}"
    if isinstance(value, str):
        return json.dumps(value, ensure_ascii=False).replace("\u2028", "\\u2028").replace("\u2029", "\\u2029")
    return json.dumps(value)


def _json_round_trip(value: Any) -> Any:
    """Return a value after a round trip through JSON. Keys are sorted strings, and NaN and the infinities are strings."""
    return json.loads(json.dumps(value), parse_constant=str, object_hook=lambda members: dict(sorted(members.items())))


def _with_paths(value: Any) -> Any:
    """Return a value with the path of a private copy in place of each table, array and file that a function has returned."""
    if frames.is_frame(value):
        return str(frames.write(value, str(frames.temp_directory() / "table")))
    if arrays.is_array(value):
        return str(arrays.write(value, str(frames.temp_directory() / "array")))
    if isinstance(value, Path) and value in _outputs:
        return str(_duplicate(value, frames.temp_directory() / value.name))
    if isinstance(value, list):
        return [_with_paths(item) for item in value]
    return os.fspath(value) if isinstance(value, os.PathLike) else value


_outputs: set[Path] = set()  # Files that functions returned. Input files are read in place, as on a node.


def _duplicate(path: Path, target: Path) -> Path:
    target.parent.mkdir(parents=True, exist_ok=True)
    if path.is_dir():
        shutil.copytree(path, target)
    else:
        shutil.copy(path, target)
    return target
