"""Carry the column types of a pandas or polars data frame into training, which reads the frame as CSV."""

from __future__ import annotations

import warnings
from collections.abc import Collection
from typing import Any

from weir import frames
from weir._client import nested


def for_training(frame: Any, text: Collection[str] = ()) -> tuple[Any, list[str]]:
    """Return the frame converted for training, and the names of its categorical columns.

    Durations become seconds, and lists of strings become strings such as `comedy|drama`. `Client.predict` applies the
    same conversions. `text` names the columns that a module receives.
    """
    frame = frames.normalize(frame)
    for name in text:
        if name in frame.columns and any(isinstance(value, dict) or nested.is_list(value) for value in frame[name]):
            raise ValueError(
                f"column {name}: a data frame is uploaded as CSV, so prepare would not receive its lists or dictionaries; "
                "save it as Parquet or JSON Lines, and pass the path"
            )
    return _convert_polars(frame) if frames.is_polars(frame) else _convert_pandas(frame)


def _convert_pandas(frame: Any) -> tuple[Any, list[str]]:
    frame, categorical = frame.copy(deep=False), []
    for name in frame.columns:
        column = frame[name]
        if column.dtype.name == "category":
            categorical.append(str(name))
        elif column.dtype.kind == "m":
            frame[name] = column.dt.total_seconds()
        elif column.dtype.kind in "OU":
            values = column.dropna()
            if _are_codes(values):
                categorical.append(str(name))
            elif all(map(_is_list_of_strings, values)):
                frame[name] = column.map("|".join, na_action="ignore")
    return frame, categorical


def _convert_polars(frame: Any) -> tuple[Any, list[str]]:
    import polars

    categorical = []
    for name, kind in frame.schema.items():
        column = frame[name]
        if kind in (polars.Categorical, polars.Enum) or (kind == polars.String and _are_codes(column.drop_nulls())):
            categorical.append(name)
        elif kind == polars.List(polars.String):
            frame = frame.with_columns(column.list.join("|"))
        elif kind.is_nested() or kind in (polars.Binary, polars.Object):
            warnings.warn(f"column {name}: ignored; its type {kind} is not supported", stacklevel=6)
            frame = frame.drop(name)
    return frame, categorical


def _are_codes(values: Any) -> bool:
    """Report whether all values are repeated digit strings, such as postal codes.

    Other numeric strings are usually quantities that were never converted.
    """
    return all(isinstance(value, str) and value.isdigit() for value in values) and 0 < 2 * len(set(values)) <= len(values)


def _is_list_of_strings(value: Any) -> bool:
    return (isinstance(value, (list, tuple)) or getattr(value, "ndim", 0) == 1) and all(isinstance(item, str) for item in value)
