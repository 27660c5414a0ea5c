"""Pass NumPy arrays between steps as NPY files, which keep their shape, data type and bits."""

from __future__ import annotations

import importlib
import json
from pathlib import Path
from typing import Any


def is_array_type(annotation: Any) -> bool:
    """Report whether an annotation is `numpy.ndarray` or `numpy.typing.NDArray`, without importing NumPy."""
    package = getattr(annotation, "__module__", "").partition(".")[0]
    return package == "numpy" and getattr(annotation, "__name__", "") in ("ndarray", "NDArray")


def is_array(value: Any) -> bool:
    return any(map(is_array_type, type(value).__mro__))


def write(array: Any, stem: str) -> Path:
    """Write an array to `stem`.npy, and return that path."""
    if array.dtype.hasobject or hasattr(array, "mask"):  # Objects need pickle, which runs code when it loads.
        raise TypeError(
            f"{Path(stem).name}: arrays of Python objects and masked arrays cannot be passed between steps; convert the array with "
            "astype() or filled(), or use a weir.Table"
        )
    path = Path(f"{stem}.npy")
    importlib.import_module("numpy").save(path, array, allow_pickle=False)
    return path


def read(text: str) -> Any:
    """Return the array in an NPY file, or that of a JSON list."""
    numpy = importlib.import_module("numpy")
    if text.startswith("["):
        return numpy.asarray(json.loads(text))
    with Path(text).open("rb") as file:
        if file.read(6) != b"\x93NUMPY":
            raise ValueError(f"{Path(text).name} is not an NPY file; write it with numpy.save")
    return numpy.load(text, allow_pickle=False)
