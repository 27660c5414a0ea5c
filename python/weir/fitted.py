"""Save fitted LightGBM, XGBoost and scikit-learn models in formats that Weir serves. Start with `save`."""

from __future__ import annotations

import json
import math
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from weir.kinds import class_name

NAMES_FILE = "weir-names.json"  # runtime.NamesFile in Go


def is_fitted(value: Any) -> bool:
    """Report whether a value is a model object of a supported library, without importing any."""
    return any(
        _is_instance(value, module, name)
        for module, name in (("lightgbm", "Booster"), ("xgboost", "Booster"), ("sklearn.base", "BaseEstimator"))
    )


def _is_instance(value: Any, module: str, name: str) -> bool:
    return module in sys.modules and isinstance(value, getattr(sys.modules[module], name))


def save(model: Any, directory: Path, tables: Iterable[Any] = (), columns: Sequence[str] = ()) -> Path:
    """Write a model with its column names and classes to a new directory, and return that directory.

    `tables` are data frames or paths that may have real records, which verify the conversion of a scikit-learn model.
    `columns` selects them for a model that was fitted on an array.

    Raises:
        ValueError: The model is not fitted, or cannot be saved so that it predicts the same.
    """
    model = getattr(model, "best_estimator_", model)  # the result of a hyperparameter search
    directory.mkdir(parents=True)
    names: dict[str, list[str]] = {}
    if _is_instance(model, "lightgbm", "LGBMModel"):
        model.booster_.save_model(directory / "model.txt")
    elif _is_instance(model, "lightgbm", "Booster"):
        model.save_model(directory / "model.txt")
    elif _is_instance(model, "xgboost", "XGBModel"):
        if model.missing is not None and not math.isnan(model.missing):
            raise ValueError(f"model: XGBoost does not save missing={model.missing}; replace that value with NaN, and fit again without it")
        model.save_model(directory / "model.ubj")  # Weir stops at the best iteration, as the estimator does.
    elif _is_instance(model, "xgboost", "Booster"):
        _without_best_iteration(model).save_model(directory / "model.ubj")
    else:
        from weir import scikit

        names["columns"] = scikit.save(model, directory, tables, columns)
    names["classes"] = [class_name(value) for value in getattr(model, "classes_", ())]
    (directory / NAMES_FILE).write_text(json.dumps(names), "utf-8")
    return directory


def _without_best_iteration(booster: Any) -> Any:
    """Return a copy that every reader predicts with in full, as `Booster.predict` does."""
    booster = booster.copy()
    booster.set_attr(best_iteration=None)
    return booster
