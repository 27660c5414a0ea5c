"""Run a fitted scikit-learn model on the tensors of a request, and pickle it with the versions that it needs.

The client that saves a model and the runtime that serves it share `Predictor`, so the client can test what will be served.
"""

from __future__ import annotations

import functools
import io
import json
import re
import sys
import types
import warnings
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Any

import numpy as np

from weir.kinds import class_name
from weir.source import is_installed

# The files of a model's directory, as in internal/runtime/imported/pipeline.go.
MANIFEST_FILE, PICKLE_FILE, PINS_FILE, FALLBACK_FILE = "sklearn.json", "model.pkl", "fitted.lock", "unverified.onnx"
PYTHON = "{}.{}".format(*sys.version_info[:2])
MISSING_STRINGS = {"nan": np.nan, "none": None, "empty": ""}
INTEGERS = re.compile(r"u?int\d+|bool", re.IGNORECASE)  # It matches the NumPy dtype in the name of a nullable one too.
NULLABLE = re.compile(r"(U?Int|Float)\d+|boolean")
FRACTION_DIGITS = {"s": 0, "ms": 3, "us": 6, "ns": 9}


@dataclass
class Column:
    """How to restore a column of the training table from a request."""

    name: str
    datatype: str  # in a request: FP64, INT64 or BYTES
    dtype: str  # in pandas
    missing: str = "nan"  # the key in MISSING_STRINGS of what the model gets for an empty string
    categories: list[Any] | None = None
    ordered: bool = False
    # The model predicts differently without the nullable dtype or the unit of time. The field is stored only if it is set,
    # so that runtimes that restore neither reject the model.
    strict: bool = False

    def variants(self, sent: Any) -> Any:
        """Return a number for each value. Values with different numbers would change each other's type in one array."""
        if self.categories is not None:
            codes, _ = self._encode(sent)
            # NumPy converts integers to floats beside a missing value.
            return np.where(codes >= len(self.categories), codes, -1 * ((codes < 0) & (self.datatype != "BYTES")))
        fits = self._fits(sent)
        return np.where(np.isnan(sent), -1, fits) if self.strict and self.datatype == "FP64" else fits

    def check(self, sent: Any) -> None:
        """Refuse integers that the request's float64 may have rounded. They are usually ids, whose last digits matter."""
        is_integer = all(type(value) is int for value in self.categories) if self.categories else self.dtype.lower().endswith("int64")
        if is_integer and self.datatype == "FP64" and ((abs(sent) >= 2**53) & (abs(sent) < 2**63)).any():
            raise ValueError(
                f"column {self.name}: an integer of 2**53 or more is not exact as float64; "
                "push the model with such a value, and no missing one, in this column of 'reference', or use strings"
            )

    def values(self, sent: Any) -> Any:
        """Return the column as a NumPy array. It keeps the type of the request if a value does not fit the dtype."""
        if self.datatype == "BYTES":
            return np.where(sent == "", np.array(MISSING_STRINGS[self.missing], object), sent)
        if self.dtype.lower() == "float32":
            return sent.astype(np.float32)
        return sent.astype(self.dtype) if INTEGERS.fullmatch(self.dtype) and self.dtype.islower() and self._fits(sent).all() else sent

    def series(self, sent: Any) -> Any:
        """Return the column as a pandas series."""
        import pandas

        if self.categories is not None:
            return pandas.Series(pandas.Categorical.from_codes(*self._encode(sent), ordered=self.ordered))
        if self.dtype.startswith("datetime64"):
            return self._times(sent)
        values = self.values(sent)
        series = pandas.Series(values, dtype=values.dtype)
        is_restored = self.dtype in ("str", "string") or NULLABLE.fullmatch(self.dtype) and self._fits(sent).all()
        return series.astype(self.dtype) if is_restored else series

    def _fits(self, sent: Any) -> Any:
        """Report for each value whether the dtype can hold it."""
        if self.datatype == "BYTES" or not (integers := INTEGERS.match(self.dtype)):
            return np.ones(len(sent), bool)
        with np.errstate(invalid="ignore"):
            fits = sent.astype(integers[0].lower()) == sent
        return fits | np.isnan(sent) if NULLABLE.fullmatch(self.dtype) else fits

    def _encode(self, sent: Any) -> tuple[Any, list[Any]]:
        """Return the codes of a categorical column, and its categories. An unseen value is appended, so that it is not missing."""
        known = {value: code for code, value in enumerate(self.categories or ())}
        are_integers = all(type(value) is int for value in known)
        codes = np.full(len(sent), -1)
        for i, value in enumerate(self.values(sent).tolist()):
            if isinstance(value, float) and are_integers and value.is_integer() and abs(value) < 2**63:
                value = int(value)
            if value is not None and value == value:
                codes[i] = known.setdefault(value, len(known))
        return codes, list(known)

    def _times(self, sent: Any) -> Any:
        """Parse times into the unit and the zone of the dtype. A time without an offset is in UTC."""
        import pandas

        dtype = pandas.api.types.pandas_dtype(self.dtype)
        unit = getattr(dtype, "unit", None) or np.datetime_data(dtype)[0]
        # Further digits would make pandas choose a finer unit, whose range may exclude the other times.
        texts = pandas.Series(sent, dtype=object).str.replace(rf"(\.\d{{{max(FRACTION_DIGITS[unit], 1)}}})\d+", r"\1", regex=True)
        # pandas 2 gives a time without an offset that of an earlier one, so those are parsed first.
        order = np.argsort(texts.str.contains(r"\d[T ].*[Z+-]").to_numpy(bool), kind="stable")
        times = pandas.to_datetime(texts.iloc[order], format="ISO8601", utc=True).sort_index()
        return times.dt.as_unit(unit).dt.tz_convert(getattr(dtype, "tz", None))


@dataclass
class Predictor:
    """A model and the columns that it takes, as a data frame if they are named, and otherwise as an array."""

    model: Any
    columns: list[Column]
    named: bool
    coupled: bool = False  # The model combines the records of a batch, so it must get them together.

    def predict(self, sent: Sequence[Any]) -> list[Any]:
        """Return the outputs for one array per column. Each record has the types that it would have alone."""
        for column, values in zip(self.columns, sent, strict=True):
            column.check(values)
        variants = np.column_stack([column.variants(values) for column, values in zip(self.columns, sent, strict=True)])
        if self.coupled or (variants == variants[:1]).all():
            return self._predict_together(sent)
        _, group, counts = np.unique(variants, axis=0, return_inverse=True, return_counts=True)
        order = np.argsort(group.ravel(), kind="stable")
        parts = [self._predict_together([values[rows] for values in sent]) for rows in np.split(order, counts.cumsum()[:-1])]
        return [np.concatenate(output)[np.argsort(order)] for output in zip(*parts, strict=True)]

    def _predict_together(self, sent: Sequence[Any]) -> list[Any]:
        pairs = list(zip(self.columns, sent, strict=True))
        if not self.named:
            return outputs(self.model, np.column_stack([column.values(values) for column, values in pairs]))
        import pandas

        return outputs(self.model, pandas.DataFrame({column.name: column.series(values) for column, values in pairs}))


def outputs(model: Any, table: Any) -> list[Any]:
    """Return the labels and probabilities of a classifier, or the predictions of a regressor with one row per record."""
    from sklearn.base import is_classifier

    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # They would repeat for every request.
        predicted = np.asarray(model.predict(table.copy()))  # A step may modify its input.
        if not is_classifier(model):
            return [predicted.astype(float).reshape(len(table), -1)]
        labels = np.array([class_name(value) for value in predicted.reshape(len(table))], object)
        return [labels, np.asarray(model.predict_proba(table.copy()), float)]


def dump(model: Any) -> tuple[bytes, list[Any]]:
    """Return the pickle of a model, and the objects in it. It includes the code that no installed package provides."""
    try:
        import cloudpickle
    except ImportError:  # Older versions of joblib, which scikit-learn requires, have a copy instead.
        from joblib.externals import cloudpickle

    objects: list[Any] = []

    class Pickler(cloudpickle.Pickler):
        def persistent_id(self, value: Any) -> None:
            if not isinstance(value, (str, int, float, tuple)):
                objects.append(value)

    included: set[str] = set()
    try:
        while True:  # An included module can refer to further ones.
            objects.clear()
            Pickler(content := io.BytesIO()).dump(model)
            local = {name for name in _modules(objects) if _is_local(name)} - included - cloudpickle.list_registry_pickle_by_value()
            if not local:
                return content.getvalue(), objects
            for name in local:
                cloudpickle.register_pickle_by_value(sys.modules[name])
                included.add(name)
    finally:
        for name in included:
            cloudpickle.unregister_pickle_by_value(sys.modules[name])


def _modules(objects: Iterable[Any]) -> set[str]:
    """Return the modules that define some objects."""
    names = (value.__name__ if isinstance(value, types.ModuleType) else getattr(value, "__module__", None) for value in objects)
    return {name for name in names if isinstance(name, str)}


def _is_local(module: str) -> bool:
    file = getattr(sys.modules.get(module), "__file__", None)
    is_provided = module.partition(".")[0] in {"__main__", "weir", "sklearn", "numpy", "scipy", "pandas", *sys.stdlib_module_names}
    return file is not None and not is_provided and not is_installed(Path(file))


def libraries(objects: Iterable[Any], named: bool) -> dict[str, str]:
    """Return the versions of the installed packages that a pickle refers to, or that compute its predictions."""
    modules = {name.partition(".")[0] for name in _modules(objects) if not _is_local(name)} - {"__main__", "weir", *sys.stdlib_module_names}
    modules |= {"sklearn", "numpy", "scipy", *(["pandas"] if named else [])}
    if not modules <= _providers().keys():  # A package may have been installed since.
        _providers.cache_clear()
    return {name: metadata.version(name) for module in sorted(modules) for name in _providers().get(module, ())}


_providers = functools.cache(metadata.packages_distributions)  # It reads the file lists of all packages.


def pins(names: Iterable[str]) -> str:
    """Return the lock of some packages and their dependencies, in the versions that are installed. It needs no package index."""
    versions: dict[str, str] = {}
    pending = list(names)
    while pending:
        try:
            found = metadata.distribution(pending.pop())
        except metadata.PackageNotFoundError:  # Its marker excludes this platform.
            continue
        if found.name not in versions:
            versions[found.name] = found.version
            required = (line for line in found.requires or () if "extra" not in line.partition(";")[2])
            pending += [re.split(r"[^\w.-]", line)[0] for line in required]
    lines = "".join(f"{name}=={version}\n" for name, version in sorted(versions.items()))
    return json.dumps({"format": 1, "python": PYTHON, "requirements": lines}, indent=1) + "\n"
