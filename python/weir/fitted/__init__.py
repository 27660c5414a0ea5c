"""Save a fitted model in a form that Weir serves, with records that verify it. Start with `save`."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from weir.fitted.recognition import has_own_predict, is_instance
from weir.kinds import class_name

NAMES_FILE = "weir-names.json"  # runtime.NamesFile in Go


def is_fitted(value: Any) -> bool:
    """Report whether a value is a model object, without importing any library."""
    return is_instance(value, "sklearn.base", "BaseEstimator") or (
        not isinstance(value, type) and callable(getattr(value, "predict", None))
    )


def save(model: Any, directory: Path, tables: Iterable[Any] = (), columns: Sequence[str] = (), label: str | None = None) -> Path:
    """Write a model with its column names, classes and verification records to a new directory, and return that directory.

    `tables` are data frames or paths that may have real records. `columns` selects them for a model that does not record
    their names. Without it, such a model takes all columns but `label`, unless that is None.

    Raises:
        ValueError: The model is not fitted, or cannot be saved so that it predicts the same.
    """
    from weir.fitted import inputs, pipeline, scikit, trees

    if not has_own_predict(model):
        model = getattr(model, "best_estimator_", model)  # the result of a hyperparameter search
    directory.mkdir(parents=True)
    samples = inputs.read_tables(tables)
    names: dict[str, list[str]] = {}
    if has_own_predict(model):
        names["columns"] = scikit.save(model, directory, samples, columns, label, "Weir cannot convert its predict method")
    elif not trees.is_trees(model):
        names["columns"] = scikit.save(model, directory, samples, columns)
    elif doubt := trees.save(model, directory, samples, columns):
        names["columns"] = scikit.save(model, directory, samples, columns, label, doubt)
    is_named = not has_own_predict(model) or pipeline.classes_of(model)
    names["classes"] = [class_name(value) for value in getattr(model, "classes_", ())] if is_named else []
    (directory / NAMES_FILE).write_text(json.dumps(names), "utf-8")
    return directory
