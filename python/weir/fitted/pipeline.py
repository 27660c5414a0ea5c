"""Run a fitted model on the tensors of a request, and pickle it with the versions that it needs.

The client that saves a model and the runtime that serves it share `Predictor`, so the client can test what will be served.
"""

from __future__ import annotations

import contextlib
import functools
import io
import json
import re
import sys
import types
import warnings
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from importlib import metadata
from pathlib import Path
from typing import Any

import numpy as np

from weir._shared.usercode import is_installed
from weir.fitted.recognition import is_instance
from weir.kinds import class_name

# The files of a model's directory, as in inference/imported/pipeline.go.
MANIFEST_FILE, PICKLE_FILE, PINS_FILE, FALLBACK_FILE = "sklearn.json", "model.pkl", "fitted.lock", "unverified.onnx"
PYTHON = "{}.{}".format(*sys.version_info[:2])
MISSING_STRINGS = {"nan": np.nan, "none": None, "empty": ""}
INTEGERS = re.compile(r"u?int\d+|bool", re.IGNORECASE)  # This also matches the NumPy dtype within the name of a nullable dtype.
NULLABLE = re.compile(r"(U?Int|Float)\d+|boolean")
FRACTION_DIGITS = {"s": 0, "ms": 3, "us": 6, "ns": 9}


@dataclass
class Column:
    """How to restore a column of the training table from a request."""

    name: str
    datatype: str  # in a request: FP64, INT64 or BYTES
    dtype: str  # in pandas
    missing: str = "nan"  # the key in MISSING_STRINGS for the value that replaces an empty string
    categories: list[Any] | None = None
    ordered: bool = False
    # Whether the model's predictions depend on the nullable dtype or the unit of time. The field is stored only if it is
    # set. Runtimes that cannot restore these properties then reject only the models that need them.
    strict: bool = False
    # These are also stored only if they are set.
    local: bool = False  # A time without an offset is in the zone of the dtype, instead of in UTC.
    storage: str = ""  # the storage of a string dtype, if it is not the model's default
    # The column is categorical, and its categories are the values of each batch. `dtype` is the type of those values.
    rebuilt: bool = False

    def variants(self, sent: Any) -> Any:
        """Return a number for each value. Values with different numbers would change each other's type in one array."""
        if self.categories is not None:
            codes, _ = self._encode(sent)
            # NumPy converts integers to floats if the array also has a missing value.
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

        if self.rebuilt:
            return replace(self, rebuilt=False).series(sent).astype(pandas.CategoricalDtype(ordered=self.ordered))
        if self.categories is not None:
            return pandas.Series(pandas.Categorical.from_codes(*self._encode(sent), ordered=self.ordered))
        if self.dtype.startswith("datetime64"):
            return self._times(sent)
        values = self.values(sent)
        series = pandas.Series(values, dtype=values.dtype)
        is_restored = self.dtype in ("str", "string") or (NULLABLE.fullmatch(self.dtype) and self._fits(sent).all())
        if self.storage:
            return series.astype(pandas.StringDtype(self.storage, *([np.nan] if self.dtype == "str" else [])))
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
        """Parse times into the unit and the zone of the dtype."""
        import pandas

        dtype = pandas.api.types.pandas_dtype(self.dtype)
        unit = getattr(dtype, "unit", None) or np.datetime_data(dtype)[0]
        # Further digits would make pandas choose a finer unit, whose range may exclude the other times.
        texts = pandas.Series(sent, dtype=object).str.replace(rf"(\.\d{{{max(FRACTION_DIGITS[unit], 1)}}})\d+", r"\1", regex=True)
        # In pandas 2, a time without an offset inherits the offset of an earlier time, so such times are parsed first.
        has_offset = texts.str.contains(r"\d[T ].*[Z+-]").to_numpy(bool)
        utc = pandas.to_datetime(
            texts.iloc[np.argsort(has_offset, kind="stable")], format="ISO8601", utc=True, errors="coerce"
        ).sort_index()
        # pandas reads "now" and "today" from the clock.
        if (invalid := (utc.isna() | ~texts.str.contains(r"\d")) & ~texts.str.lower().isin(["", "nat", "nan"])).any():
            raise ValueError(
                f"column {self.name}: {sent[invalid.argmax()][:40]!r} is not a valid time; "
                "use ISO 8601, such as 2026-03-01 or 2026-03-01T14:30:00+01:00"
            )
        utc = utc.dt.as_unit(unit)
        times = utc.dt.tz_convert(getattr(dtype, "tz", None))
        if not self.local or has_offset.all():
            return times
        local = utc.dt.tz_localize(None).dt.tz_localize(dtype.tz, ambiguous="NaT", nonexistent="NaT")
        if (local.isna() & utc.notna() & ~has_offset).any():
            raise ValueError(f"column {self.name}: a time occurs twice or never in {dtype.tz}, because the clocks change; add its offset")
        return times.where(has_offset, local)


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


def classes_of(model: Any) -> list[str]:
    """Return the classes of a classifier. Any other model has none, even if it computes scores for its `classes_`."""
    classes = getattr(model, "classes_", ())
    is_classifier = (
        hasattr(model, "predict_proba")
        or (is_instance(model, "sklearn.base", "BaseEstimator") and sys.modules["sklearn.base"].is_classifier(model))
        or (not is_instance(model, "catboost", "CatBoost") and all(isinstance(value, str) for value in classes))
    )
    return [*map(class_name, classes)] if is_classifier else []


def lacks_probabilities(model: Any) -> bool:
    """Report whether a model is a classifier that predicts only a class."""
    return not hasattr(model, "predict_proba") and bool(classes_of(model))


class NotNumbers(ValueError):
    """A model without classes has predicted something other than numbers."""


def outputs(model: Any, table: Any) -> list[Any]:
    """Return the labels and probabilities of a classifier, or the predictions of a regressor with one row per record."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # They would repeat for every request.
        predicted = np.asarray(model.predict(table.copy()))  # A step may modify its input.
        if not (classes := classes_of(model)):
            try:
                return [predicted.astype(float).reshape(len(table), -1)]
            except (TypeError, ValueError):
                raise NotNumbers("predict returns no numbers for each record; if it returns strings, list them in classes_") from None
        labels = np.array([class_name(value) for value in predicted.reshape(len(table))], object)
        if not set(labels) <= set(classes):  # Weir would return the most probable class instead.
            raise ValueError("predict returns values that are not in classes_")
        if not hasattr(model, "predict_proba"):
            return [labels, (labels[:, None] == np.array(classes, object)).astype(float)]
        return [labels, np.asarray(model.predict_proba(table.copy()), float).reshape(len(table), len(classes))]


def global_settings(objects: Iterable[Any], has_strings: bool) -> dict[str, dict[str, Any]]:
    """Return the settings of this thread that the predictions of a pickle may depend on, by library."""
    settings: dict[str, dict[str, Any]] = {}
    if sklearn := sys.modules.get("sklearn"):
        with ThreadPoolExecutor(1) as pool:  # A new thread has the defaults.
            defaults = pool.submit(sklearn.get_config).result()
        changed = {key: value for key, value in sklearn.get_config().items() if value != defaults[key]}
        settings["sklearn"] = {key: value for key, value in changed.items() if key not in ("display", "print_changed_only")}
    # These libraries convert strings to Python objects. Other code may call methods whose results depend on the storage.
    if has_strings and _packages(objects) - {"catboost", "lightgbm", "numpy", "scipy", "sklearn", "xgboost", *sys.stdlib_module_names}:
        import pandas

        settings["pandas"] = {"mode.string_storage": pandas.StringDtype().storage}
    return {library: values for library, values in settings.items() if values}


@contextlib.contextmanager
def applied(settings: dict[str, dict[str, Any]]) -> Iterator[None]:
    """Apply the result of `global_settings` in this thread."""
    with contextlib.ExitStack() as stack:
        if "sklearn" in settings:
            import sklearn

            stack.enter_context(sklearn.config_context(**settings["sklearn"]))
        for name, value in settings.get("pandas", {}).items():
            import pandas

            stack.enter_context(pandas.option_context(name, value))
        yield


def dump(model: Any) -> tuple[bytes, list[Any]]:
    """Return the pickle of a model, and the objects in it. It includes the code that no installed package provides."""
    try:
        import cloudpickle
    except ImportError:  # Older versions of joblib, which scikit-learn requires, have a copy instead.
        try:
            from joblib.externals import cloudpickle
        except ImportError:
            raise ImportError("model: saving it needs cloudpickle; run 'pip install cloudpickle'") from None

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


def _packages(objects: Iterable[Any]) -> set[str]:
    return {name.partition(".")[0] for name in _modules(objects)}


def _is_local(module: str) -> bool:
    file = getattr(sys.modules.get(module), "__file__", None)
    is_provided = module.partition(".")[0] in {"__main__", "weir", "sklearn", "numpy", "scipy", "pandas", *sys.stdlib_module_names}
    return file is not None and not is_provided and not is_installed(Path(file))


def libraries(objects: Iterable[Any], more: Iterable[str]) -> dict[str, str]:
    """Return the versions of the installed packages that a pickle refers to, and of those that provide `more` modules."""
    modules = {name.partition(".")[0] for name in _modules(objects) if not _is_local(name)} - {"__main__", "weir", *sys.stdlib_module_names}
    modules |= {"numpy", *more}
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
