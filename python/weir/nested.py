"""Encode lists and dictionaries for the inputs of kind "json", which the inference protocol carries as JSON text."""

from __future__ import annotations

import base64
import json
from collections.abc import Collection, Iterable, Mapping
from datetime import date, time
from decimal import Decimal
from typing import Any


def encode(value: object) -> str:
    """Return one record's value as JSON text. A missing value, which pandas represents as NaN, is empty."""
    text = json.dumps(value, default=_to_builtin)
    return "" if text in ("null", "NaN") else text


def disambiguate(model: str, records: Mapping[str, object], names: Collection[str]) -> object:
    """Return a dictionary in a list if it is one record, and unchanged if it holds columns.

    A list under one of `names` can be either one value or a column, so the other entries must decide.
    """
    lists = [name for name in names if is_list(records.get(name))]
    others = [is_list(value) for name, value in records.items() if name not in lists]
    if others and not any(others):
        return [records]
    if lists and not (others and all(others)):
        raise ValueError(
            f"{model}: {lists[0]} could be one list or one value per record; pass a list of records, as in [{{{lists[0]!r}: …}}]"
        )
    if any(isinstance(records.get(name), Mapping) for name in names):
        raise ValueError(f"{model}: the dictionary could be one record or columns; pass a list of records")
    return records


def is_list(value: object) -> bool:
    """Report whether a value is a list, a tuple, an array or a series."""
    return isinstance(value, Iterable) and not isinstance(value, (str, bytes, Mapping))


def _to_builtin(value: Any) -> object:
    """Convert the values that data frames hold, as Weir converts those of a Parquet file."""
    if type(value).__name__ in ("NAType", "NaTType"):
        return None
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, Decimal):
        return float(value)
    if isinstance(value, (date, time)):
        return value.isoformat()
    if hasattr(value, "to_list"):  # a series
        return value.to_list()
    if hasattr(value, "tolist") and value.dtype.kind not in "mM":  # NumPy would convert some times to integers.
        return value.tolist()
    raise TypeError(f"records: a value of type {type(value).__name__} has no JSON form; convert it to strings, numbers or lists")
