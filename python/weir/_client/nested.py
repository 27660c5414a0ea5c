"""Encode lists and dictionaries for the inputs of kind "json", which the inference protocol carries as JSON text."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Collection, Iterable, Mapping
from datetime import date, datetime, time, timezone
from decimal import Decimal
from typing import Any
from uuid import UUID


def encode(value: object) -> str:
    """Return one record's value as JSON text. A missing value, which pandas represents as NaN, is empty."""
    text = json.dumps(_to_builtin(value))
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
    if value is None or isinstance(value, (str, int, float)):
        return value
    if isinstance(value, Mapping):
        return {_to_builtin(key): _to_builtin(item) for key, item in value.items()}
    if isinstance(value, list) and value and all(isinstance(item, tuple) and len(item) == 2 for item in value):
        raise TypeError("records: a list of pairs could be a map, as pandas reads it from Parquet; pass a dictionary or a list of lists")
    if is_list(value):
        return [_to_builtin(item) for item in value]
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, Decimal):
        return float(value)
    if isinstance(value, UUID):
        return str(value)
    if isinstance(value, (date, time)):
        return _time_text(value)
    kind = getattr(getattr(value, "dtype", None), "kind", None)
    if kind == "f":  # A float32 keeps its shortest digits.
        return float(str(value))
    if kind in ("b", "i", "u"):
        return value.item()
    # A datetime64 has lost its time zone, and a duration needs the unit of the training data.
    raise TypeError(f"records: a value of type {type(value).__name__} has no JSON form; convert it to a string, a number or a datetime")


def _time_text(value: date | time) -> str:
    if isinstance(value, datetime) and value.tzinfo is not None:
        text = value.astimezone(timezone.utc).isoformat().replace("+00:00", "Z")
    else:
        text = value.isoformat().replace("T", " ")
    return re.sub(r"\.\d+", lambda fraction: fraction[0].rstrip("0"), text)
