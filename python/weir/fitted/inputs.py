"""Find the columns of a fitted model, and real or synthetic records for them. Start with `Inputs`."""

from __future__ import annotations

import math
import numbers
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from weir import frames
from weir.fitted.pipeline import Column, outputs
from weir.fitted.recognition import is_instance

RECORDS = 500  # the number of synthetic records
MAX_RECORDS = 10_000  # the size of the sample of a real table
MISSING = 0.2  # the share of missing values in a synthetic column that has any


@dataclass
class Records:
    """Records as a request would send them, with one array per column, and the model's own outputs for them."""

    columns: list[Column]
    sent: list[Any]
    want: list[Any]
    table: Any  # the records as the model received them


def is_missing(value: Any) -> bool:
    return value is None or (isinstance(value, (float, np.floating)) and math.isnan(value))


def steps(model: Any) -> Iterator[Any]:
    """Yield the steps of nested pipelines in order."""
    if is_instance(model, "sklearn.pipeline", "Pipeline"):
        for _, step in model.steps:
            yield from steps(step)
    elif model is not None and not isinstance(model, str):
        yield model


def estimators(value: Any, seen: set[int] | None = None) -> Iterator[Any]:
    """Yield a model and all estimators inside it, such as the members of an ensemble."""
    seen = set() if seen is None else seen
    if is_instance(value, "sklearn.base", "BaseEstimator") and id(value) not in seen:
        seen.add(id(value))
        yield value
        value = [*vars(value).values()]
    if isinstance(value, (list, tuple)) or (isinstance(value, np.ndarray) and value.dtype == object and value.ndim):
        for item in value:
            yield from estimators(item, seen)


def recorded_columns(model: Any) -> tuple[list[str], int]:
    """Return the names and the number of a model's columns. It has no names if it was fitted on an array, or records neither."""
    if is_instance(model, "lightgbm", "LGBMModel") or is_instance(model, "lightgbm", "Booster"):
        names = getattr(model, "booster_", model).feature_name()
        return [] if names == [f"Column_{i}" for i in range(len(names))] else names, len(names)
    if is_instance(model, "xgboost", "Booster"):
        return list(model.feature_names or ()), model.num_features()
    if is_instance(model, "catboost", "CatBoost"):
        names = model.feature_names_ or []
        return [] if names == [str(i) for i in range(len(names))] else names, len(names)
    names = [str(name) for name in getattr(model, "feature_names_in_", ())]
    return names, getattr(model, "n_features_in_", len(names))


class Inputs:
    """The columns of a model. scikit-learn does not record their types, so they are inferred from its encoders.

    `given` replaces the result of `recorded_columns`.
    """

    def __init__(self, model: Any, given: tuple[list[str], int] | None = None) -> None:
        first = None if given else next(steps(model))
        self.names, self.count = given or recorded_columns(first)
        has_branches = is_instance(first, "sklearn.compose", "ColumnTransformer")
        self.used = list(range(self.count))
        self.categories: dict[int, list[Any]] = {}  # the known values of each categorical column
        self.missing: dict[int, Any] = {}  # None or NaN, for each column in which that value is a category
        self.texts: set[int] = set()  # the columns of text vectorizers, which accept no missing value
        self.failure: Exception | None = None  # the model's exception for the first real table that has the model's columns
        self.separate = has_branches and bool(self.names)  # one input per column
        if first is None:
            return
        if not has_branches:
            self._find_categories(model, self.used)
            return
        branches = [(step, self._indexes(columns), columns) for _, step, columns in first.transformers_ if step != "drop"]
        for step, indexes, _ in branches:
            self._find_categories(step, indexes)
        # Dropping an input would shift the columns that are selected by position.
        if self.separate and all(np.asarray(columns).dtype.kind in "UO" for _, indexes, columns in branches if indexes):
            self.used = sorted({i for _, indexes, _ in branches for i in indexes})

    def _indexes(self, columns: Any) -> list[int]:
        if isinstance(columns, slice):
            start, stop = (
                self.names.index(end) + i if isinstance(end, str) else end for i, end in enumerate((columns.start, columns.stop))
            )
            return list(range(self.count))[start : stop : columns.step]
        selected = np.atleast_1d(columns)
        if selected.dtype.kind == "b":
            selected = np.flatnonzero(selected)
        return [self.names.index(column) if isinstance(column, str) else int(column) % self.count for column in selected]

    def _find_categories(self, model: Any, indexes: list[int]) -> None:
        for step in steps(model):
            if hasattr(step, "categories_") and len(step.categories_) == len(indexes):
                for index, values in zip(indexes, step.categories_, strict=True):
                    self.categories[index] = [value for value in values.tolist() if not is_missing(value)]
                    if is_missing(values[-1]):  # Encoders list the missing value last.
                        self.missing[index] = values[-1]
            if len(indexes) == 1 and hasattr(step, "vocabulary_"):  # a text vectorizer
                self.categories[indexes[0]] = list(step.vocabulary_)
                self.texts.add(indexes[0])
            if not hasattr(step, "statistics_"):  # Only an imputer leaves the values as they are.
                return
            if getattr(step, "missing_values", np.nan) is None:
                self.missing.update(dict.fromkeys(indexes))

    def add_nested(self, model: Any) -> None:
        """Add the string columns of the pipelines and encoders inside a model, by their names."""
        for step in estimators(model):
            if all(hasattr(next(steps(step), None), name) for name in ("feature_names_in_", "n_features_in_")):
                nested = Inputs(step)
                for i in filter(nested.is_text, nested.categories):
                    if nested.names[i] in self.names and (index := self.names.index(nested.names[i])) not in self.categories:
                        self.categories[index] = nested.categories[i]
                        self.missing.update({index: nested.missing[i]} if i in nested.missing else {})
                        self.texts.update([index] if i in nested.texts else [])

    def is_text(self, index: int) -> bool:
        """Report whether the model encodes a column as strings."""
        return any(isinstance(value, str) for value in self.categories.get(index, ()))

    def column(self, index: int) -> Column:
        """Return a column as far as the model's encoders describe it."""
        name = self.names[index] if self.names else f"x{index}"
        if not self.is_text(index):
            return Column(name, "FP64", "float64")
        if index in self.missing:
            return Column(name, "BYTES", "object", "none" if self.missing[index] is None else "nan")
        return Column(name, "BYTES", "object", "empty" if index in self.texts or "" in self.categories[index] else "nan")

    def dtype(self, index: int) -> type:
        """Return the type of a column's input. All columns of a matrix have the same type."""
        columns = [index] if self.separate else self.used
        examples = [self.categories.get(i, [0.0])[0] for i in columns]
        if all(isinstance(value, str) for value in examples):
            return object
        return np.int64 if self.missing.keys().isdisjoint(columns) and all(isinstance(value, int) for value in examples) else np.float32

    def types(self) -> list[tuple[str, Any]]:
        """Return the inputs of the graph, as skl2onnx declares them."""
        from skl2onnx.common.data_types import FloatTensorType, Int64TensorType, StringTensorType

        tensors: dict[type, Any] = {object: StringTensorType, np.int64: Int64TensorType, np.float32: FloatTensorType}
        if self.separate:
            return [(self.names[i], tensors[self.dtype(i)]([None, 1])) for i in self.used]
        return [("X", tensors[self.dtype(0)]([None, self.count]))]

    def synthesize(self, *, mild: bool = False) -> list[Any]:
        """Return random columns as a request would send them. Numbers span many magnitudes, or are from 1 to 2 if `mild`."""
        random = np.random.default_rng(0)
        columns: list[Any] = []
        for i in self.used:
            if self.categories.get(i):
                values = np.array(self.categories[i], object)[random.integers(len(self.categories[i]), size=RECORDS)]
                if i in self.missing:  # The model was trained on missing values, so they must convert correctly.
                    values[random.random(RECORDS) < MISSING] = "" if self.is_text(i) else np.nan
            else:
                values = (
                    random.uniform(1, 2, RECORDS) if mild else random.choice([-1, 1, 1, 1], RECORDS) * 10 ** random.uniform(-2, 4, RECORDS)
                )
            columns.append(values if self.is_text(i) else values.astype(float))
        return columns


def read_tables(tables: Iterable[Any]) -> list[Any]:
    """Return the tables that this process can read as data frames, the longest first."""
    return sorted((table for table in map(_frame, tables) if table is not None and not table.empty), key=len, reverse=True)


def real_records(
    model: Any, inputs: Inputs, tables: Sequence[Any], names: Sequence[str], prepare: Callable[[Any], Any] = lambda table: table
) -> Records | None:
    """Return a sample of the first table that the model accepts.

    `names` are its columns if it was fitted on an array. `prepare` converts the sample, or rejects it by returning None.
    """
    wanted = [inputs.names[i] for i in inputs.used] if inputs.names else list(names)
    for table in tables:
        # LightGBM replaces the spaces in names.
        known = {str(name).replace(" ", "_"): name for name in table.columns} | {name: name for name in table.columns}
        if not wanted or len(wanted) != len(inputs.used) or not set(wanted) <= known.keys():
            continue
        names = [known[name] for name in wanted]
        try:
            if (table := prepare(table[names].sample(min(len(table), MAX_RECORDS), random_state=0))) is None:
                continue
            columns = [_real_column(table[name], inputs, i) for name, i in zip(names, inputs.used, strict=True)]
            pairs = zip(columns, inputs.used, strict=True)
            if any(i in inputs.categories and inputs.is_text(i) != (column.datatype == "BYTES") for column, i in pairs):
                continue  # The column was converted before the model was fitted.
        except Exception:  # pandas raises many types.
            continue
        try:
            want = outputs(model, given := table if inputs.names else table.to_numpy())
        except Exception as error:  # Steps raise many types.
            inputs.failure = inputs.failure or error
            continue
        return Records(columns, [_send(table[name], column) for name, column in zip(names, columns, strict=True)], want, given)
    return None


def _frame(table: Any) -> Any:
    """Return a table as a pandas data frame, or None if this process cannot read it."""
    try:
        if isinstance(table, (str, os.PathLike)):
            return frames.read(Path(table)) if frames.is_table(Path(table)) else None
        table = frames.normalize(table)
        table = table.to_pandas() if frames.is_polars(table) else table
        return table if is_instance(table, "pandas", "DataFrame") else None
    except Exception:  # The step that reads the table reports the problem, if it has one too.
        return None


def _real_column(series: Any, inputs: Inputs, index: int) -> Column:
    present, absent = series.dropna().tolist(), series[series.isna()].tolist()
    column = inputs.column(index)
    column.name = str(series.name)
    if not present:
        return column
    column.dtype, column.local = str(series.dtype), str(getattr(series.dtype, "tz", None) or "UTC") != "UTC"
    if column.dtype in ("str", "string"):
        column.storage = series.dtype.storage
    if column.dtype == "category":
        column.categories, column.ordered = series.cat.categories.tolist(), bool(series.cat.ordered)
    if not all(isinstance(value, numbers.Real) for value in present):
        column.datatype = "BYTES"
        if absent:
            column.missing = "none" if absent[0] is None else "nan"
        elif "" in present:
            column.missing = "empty"
    else:
        column.datatype = "INT64" if series.dtype.kind == "i" and not absent and max(map(abs, present)) > 2**53 else "FP64"
    return column


def _send(series: Any, column: Column) -> Any:
    if column.datatype == "BYTES":
        return np.array(["" if absent else str(value) for value, absent in zip(series, series.isna(), strict=True)], object)
    return series.to_numpy(np.int64) if column.datatype == "INT64" else series.astype(float).to_numpy()
