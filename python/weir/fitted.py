"""Save a fitted model in a form that Weir serves, with records that verify it. Start with `save`."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from weir.kinds import class_name

NAMES_FILE = "weir-names.json"  # runtime.NamesFile in Go
CONVERTED = ("lightgbm", "sklearn", "xgboost")  # the libraries whose models have another form than a pickle


def is_fitted(value: Any) -> bool:
    """Report whether a value is a model object, without importing any library."""
    return is_instance(value, "sklearn.base", "BaseEstimator") or not isinstance(value, type) and callable(getattr(value, "predict", None))


def is_instance(value: Any, module: str, name: str) -> bool:
    """Report whether a value has a class of a library that may not be installed."""
    return module in sys.modules and isinstance(value, getattr(sys.modules[module], name))


def has_own_predict(model: Any) -> bool:
    """Report whether a prediction method is from other code than the converted libraries. No sample proves a conversion then."""
    for name in ("predict", "predict_proba"):
        owner = next((cls for cls in type(model).__mro__ if name in vars(cls)), None)
        if name in getattr(model, "__dict__", ()) or owner and owner.__module__.partition(".")[0] not in CONVERTED:
            return True
    return False


def save(model: Any, directory: Path, tables: Iterable[Any] = (), columns: Sequence[str] = (), label: str | None = None) -> Path:
    """Write a model with its column names, classes and verification records to a new directory, and return that directory.

    `tables` are data frames or paths that may have real records. `columns` selects them for a model that does not record
    their names. Without it, such a model takes all columns but `label`, unless that is None.

    Raises:
        ValueError: The model is not fitted, or cannot be saved so that it predicts the same.
    """
    from weir import fittedinputs, fittedtrees, scikit

    if not has_own_predict(model):
        model = getattr(model, "best_estimator_", model)  # the result of a hyperparameter search
    directory.mkdir(parents=True)
    samples = fittedinputs.read_tables(tables)
    names: dict[str, list[str]] = {}
    if has_own_predict(model):
        names["columns"] = scikit.save(model, directory, samples, columns, label, "Weir cannot convert its predict method")
    elif not fittedtrees.is_trees(model):
        names["columns"] = scikit.save(model, directory, samples, columns)
    elif doubt := fittedtrees.save(model, directory, samples, columns):
        names["columns"] = scikit.save(model, directory, samples, columns, label, doubt)
    is_named = not has_own_predict(model) or hasattr(model, "predict_proba")
    names["classes"] = [class_name(value) for value in getattr(model, "classes_", ())] if is_named else []
    (directory / NAMES_FILE).write_text(json.dumps(names), "utf-8")
    return directory
