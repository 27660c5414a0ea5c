"""Convert a fitted scikit-learn model to ONNX, and verify that the result predicts the same. Start with `convert`."""

from __future__ import annotations

import math
import warnings
from collections.abc import Iterator
from typing import Any

import numpy as np
from sklearn.base import is_classifier, is_regressor
from sklearn.compose import ColumnTransformer
from sklearn.pipeline import Pipeline
from sklearn.utils.validation import check_is_fitted

RECORDS = 500  # synthetic records that verify a conversion
# ONNX computes in float32, so a few records fall on the other side of a tree's threshold.
MAX_DIFFERENT = 0.02
TOLERANCE = 1e-3
MISSING = 0.2  # the share of missing values in a synthetic column that has any
ADVICE = "convert it yourself with skl2onnx.to_onnx, and use that result instead"


def convert(model: Any) -> tuple[bytes, list[str]]:
    """Return the ONNX file of a model and the names of its columns, which are empty if it was fitted on an array."""
    title = f"model: {type(model).__name__}"
    check_is_fitted(model)
    if not is_classifier(model) and not is_regressor(model):
        raise ValueError(f"{title} is neither a classifier nor a regressor; {ADVICE}")
    if is_classifier(model) and not hasattr(model, "predict_proba"):
        raise ValueError(f"{title} predicts no probabilities; wrap it in CalibratedClassifierCV")
    if not hasattr(next(_steps(model)), "n_features_in_"):
        raise ValueError(f"{title} does not take a table; {ADVICE}")
    if any(np.any(getattr(step, "is_categorical_", False)) for step in _steps(model)):
        raise ValueError(f"{title} splits on categories, which skl2onnx cannot convert; use a OneHotEncoder, LightGBM or XGBoost")
    try:
        from skl2onnx import to_onnx
    except ImportError as error:
        raise ImportError("scikit-learn models are saved with skl2onnx; run 'pip install skl2onnx onnxruntime'") from error
    inputs = _Inputs(model)
    try:
        options = {"zipmap": False} if is_classifier(model) else None
        converted = to_onnx(model, initial_types=inputs.types(), options=options)
    except Exception as error:  # Converters raise many types.
        raise ValueError(f"{title} cannot be converted to ONNX ({_first_line(error)}); {ADVICE}") from None
    _rename_missing_categories(converted, inputs)
    graph: bytes = converted.SerializeToString()
    _verify(model, graph, inputs, title)
    return graph, [inputs.names[i] for i in inputs.used] if inputs.names else []


def _rename_missing_categories(converted: Any, inputs: _Inputs) -> None:
    """Make encoders recognize a missing string, which Weir passes as "". skl2onnx expects "nan" or "None"."""
    known = {value for values in inputs.categories.values() for value in values}
    spellings = {str(value).encode() for value in inputs.missing.values() if str(value) not in known}
    for node in converted.graph.node:
        for attribute in node.attribute:
            if attribute.name in ("cats_strings", "keys_strings") and b"" not in attribute.strings:
                attribute.strings[:] = [b"" if value in spellings else value for value in attribute.strings]


def _first_line(error: Exception) -> str:
    return str(error).strip().partition("\n")[0][:300]


def _is_missing(value: Any) -> bool:
    return value is None or isinstance(value, (float, np.floating)) and math.isnan(value)


def _steps(model: Any) -> Iterator[Any]:
    """Yield the steps of nested pipelines in order."""
    if isinstance(model, Pipeline):
        for _, step in model.steps:
            yield from _steps(step)
    elif model is not None and not isinstance(model, str):
        yield model


class _Inputs:
    """The columns of a model. scikit-learn does not record their types, so they are inferred from its encoders."""

    def __init__(self, model: Any) -> None:
        first = next(_steps(model))
        self.names: list[str] = [str(name) for name in getattr(first, "feature_names_in_", ())]
        self.count: int = first.n_features_in_
        self.used = list(range(self.count))
        self.categories: dict[int, list[Any]] = {}  # the known values of each categorical column
        self.missing: dict[int, Any] = {}  # None or NaN, for the columns in which that is a category
        self.separate = isinstance(first, ColumnTransformer) and bool(self.names)  # one input per column
        if not isinstance(first, ColumnTransformer):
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
        for step in _steps(model):
            if hasattr(step, "categories_") and len(step.categories_) == len(indexes):
                for index, values in zip(indexes, step.categories_, strict=True):
                    self.categories[index] = [value for value in values.tolist() if not _is_missing(value)]
                    if _is_missing(values[-1]):  # Encoders put it last.
                        self.missing[index] = values[-1]
            if len(indexes) == 1 and hasattr(step, "vocabulary_"):  # a text vectorizer
                self.categories[indexes[0]] = list(step.vocabulary_)
            if not hasattr(step, "statistics_"):  # Only an imputer leaves the values as they are.
                return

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

    def synthesize(self, missing: float) -> list[Any]:
        """Return random columns. Numbers span many magnitudes, because the range of the training data is unknown."""
        random = np.random.default_rng(0)
        columns: list[Any] = []
        for i in range(self.count):
            if i in self.categories:
                values = np.array(self.categories[i], object)[random.integers(len(self.categories[i]), size=RECORDS)]
                if i in self.missing:  # The model was trained on missing values, so they must convert correctly.
                    values[random.random(RECORDS) < MISSING] = self.missing[i]
            else:
                values = random.choice([-1, 1, 1, 1], RECORDS) * 10 ** random.uniform(-2, 4, RECORDS)
                values[random.random(RECORDS) < missing] = np.nan
            columns.append(values.astype(self.dtype(i)))
        return columns


def _verify(model: Any, graph: bytes, inputs: _Inputs, title: str) -> None:
    """Refuse a graph whose predictions differ from the model's, and warn if they cannot be compared."""
    try:
        import onnxruntime
    except ImportError:
        warnings.warn(f"{title}: its conversion to ONNX is not verified; run 'pip install onnxruntime'", stacklevel=2)
        return

    def predict(columns: list[Any]) -> Any:
        table: Any = np.column_stack(columns)
        if inputs.names:
            import pandas

            table = pandas.DataFrame(dict(zip(inputs.names, columns, strict=True)))
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # Synthetic values may overflow.
            return np.asarray(model.predict_proba(table) if is_classifier(model) else model.predict(table), float)

    def different(columns: list[Any], want: Any) -> float:
        """Return the fraction of the records that the graph predicts differently."""
        arrays = [columns[i][:, None] for i in inputs.used] if inputs.separate else [np.column_stack(columns)]
        arrays = [np.where(np.vectorize(_is_missing)(array), "", array) if array.dtype == object else array for array in arrays]
        try:
            session = onnxruntime.InferenceSession(graph)
            got = session.run(None, {port.name: array for port, array in zip(session.get_inputs(), arrays, strict=True)})
            got, want = got[1 if is_classifier(model) else 0].reshape(RECORDS, -1), want.reshape(RECORDS, -1)
            scale = 1 if is_classifier(model) else np.nanmedian(np.abs(want))
            return float(1 - np.isclose(got, want, TOLERANCE, TOLERANCE * scale, equal_nan=True).all(axis=1).mean())
        except Exception as error:  # onnxruntime's errors have no common base.
            raise ValueError(f"{title}: its conversion to ONNX does not run ({_first_line(error)}); {ADVICE}") from None

    try:
        want = predict(complete := inputs.synthesize(missing=0))
    except (ValueError, TypeError) as error:
        warnings.warn(
            f"{title}: its conversion to ONNX is not verified, because it rejects synthetic records: {_first_line(error)}", stacklevel=2
        )
        return
    if (share := different(complete, want)) > MAX_DIFFERENT:
        raise ValueError(f"{title}: its conversion to ONNX predicts differently for {share:.0%} of {RECORDS} synthetic records; {ADVICE}")
    try:
        want = predict(incomplete := inputs.synthesize(missing=MISSING))
    except ValueError:  # The model accepts no missing values.
        return
    if different(incomplete, want) > MAX_DIFFERENT:
        warnings.warn(
            f"{title}: its conversion to ONNX treats missing numbers differently; add a SimpleImputer if the data has any", stacklevel=2
        )
