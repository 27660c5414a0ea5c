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


@dataclass
class Column:
    """How to restore a column of the training table from a request."""

    name: str
    datatype: str  # in a request: FP64, INT64 or BYTES
    dtype: str  # in pandas
    missing: str = "nan"  # the key in MISSING_STRINGS of what the model gets for an empty string
    categories: list[Any] | None = None
    ordered: bool = False

    def values(self, sent: Any) -> Any:
        """Return the column as a NumPy array."""
        if self.datatype == "BYTES":
            return np.where(sent == "", np.array(MISSING_STRINGS[self.missing], object), sent)
        if self.dtype.lower() == "float32":
            return sent.astype(np.float32)
        if self.dtype == "bool" or self.dtype.startswith(("int", "uint")):
            with np.errstate(invalid="ignore"):
                exact = sent.astype(self.dtype)
            return exact if (exact == sent).all() else sent
        return sent

    def series(self, sent: Any) -> Any:
        """Return the column as a pandas series."""
        import pandas

        values = self.values(sent)
        series = pandas.Series(values, dtype=values.dtype)
        if self.categories is not None:  # An unseen category must not become a missing value.
            known = dict.fromkeys([*self.categories, *series.dropna()])
            return series.astype(pandas.CategoricalDtype(list(known), self.ordered))
        if self.dtype.startswith("datetime64"):
            zone = getattr(pandas.api.types.pandas_dtype(self.dtype), "tz", None)
            return pandas.to_datetime(series, format="ISO8601", utc=True).dt.tz_convert(zone)
        return series.astype(self.dtype) if self.dtype in ("str", "string") else series


@dataclass
class Predictor:
    """A model and the columns that it takes, as a data frame if they are named, and otherwise as an array."""

    model: Any
    columns: list[Column]
    named: bool

    def predict(self, sent: Sequence[Any]) -> list[Any]:
        """Return the outputs for one array per column."""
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
