"""Save a LightGBM or XGBoost model as the file of its booster, if that predicts the same. Start with `save`."""

from __future__ import annotations

import contextlib
import json
import math
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np

from weir.fitted import verification
from weir.fitted.inputs import Inputs, Records, real_records
from weir.fitted.pipeline import outputs
from weir.fitted.recognition import is_instance

# Estimator parameters that produce files that the "trees" runtime rejects.
UNSUPPORTED = (("linear_tree", True), ("booster", "gblinear"), ("objective", "binary:hinge"), ("multi_strategy", "multi_output_tree"))


def is_trees(model: Any) -> bool:
    classes = ("lightgbm", "LGBMModel"), ("lightgbm", "Booster"), ("xgboost", "XGBModel"), ("xgboost", "Booster")
    return any(is_instance(model, module, name) for module, name in classes)


def save(model: Any, directory: Path, tables: Sequence[Any], columns: Sequence[str]) -> str:
    """Write a model's booster and its verification records, or else return why the booster cannot replace the model."""
    for name, value in UNSUPPORTED:
        if getattr(model, name, None) == value:
            return f"the runtime trees does not support {name}={value}"
    if is_instance(model, "xgboost", "XGBModel") and model.missing is not None and not math.isnan(model.missing):
        return f"XGBoost does not save missing={model.missing}"
    if is_instance(model, "lightgbm", "LGBMModel") or is_instance(model, "lightgbm", "Booster"):
        booster, file = model if is_instance(model, "lightgbm", "Booster") else model.booster_, directory / "model.txt"
        booster.save_model(file)
    elif is_instance(model, "xgboost", "XGBModel"):
        booster, file = model.get_booster(), directory / "model.ubj"
        model.save_model(file)  # Weir stops at the best iteration, as the estimator does.
    else:
        booster, file = model.copy(), directory / "model.ubj"
        booster.set_attr(best_iteration=None)  # Every reader then predicts with all trees, as Booster.predict does.
        booster.save_model(file)
    inputs, is_estimator = Inputs(model), hasattr(model, "get_params")
    if file.suffix == ".ubj" and not hasattr(model, "predict_proba") and (not is_estimator or model.objective == "multi:softmax"):
        model, is_estimator = _XGBoostBooster(booster), False
    records = real_records(model, inputs, tables, columns, lambda table: _with_categories(booster, table))
    if records is None:
        return ""
    if is_estimator and not _predicts_alike(model, file, records):
        file.unlink()
        return "its booster predicts differently for real records"
    rows = verification.choose(records)
    verification.write(directory, model, records, rows, _predict_sparse(model, records, rows) if file.suffix == ".ubj" else None)
    return ""


class _XGBoostBooster:
    """Predicts from a table, and returns probabilities instead of classes, as the runtime trees does."""

    def __init__(self, booster: Any) -> None:
        self.booster = booster.copy()
        self.iterations = 0, int(booster.attr("best_iteration") or -1) + 1
        if json.loads(booster.save_config())["learner"]["objective"]["name"] == "multi:softmax":
            self.booster.set_param("objective", "multi:softprob")

    def predict(self, table: Any) -> Any:
        import xgboost

        return self.booster.predict(xgboost.DMatrix(table, enable_categorical=True), iteration_range=self.iterations)


def _with_categories(booster: Any, table: Any) -> Any:
    """Return a table with its strings as categories, or None if the library would number them differently than in training."""
    from pandas.api.types import is_numeric_dtype

    is_category = [not is_numeric_dtype(dtype) for dtype in table.dtypes]
    if is_instance(booster, "lightgbm", "Booster"):
        fits = not any(is_category) or booster.pandas_categorical
    elif hasattr(booster, "get_categories") and not booster.get_categories().empty():  # XGBoost stores category names since version 3.1.
        fits = is_category == [kind == "c" for kind in booster.feature_types]
    else:
        fits = not any(is_category)
    return table.astype({name: "category" for name, cast in zip(table, is_category, strict=True) if cast}) if fits else None


def _predicts_alike(model: Any, file: Path, records: Records) -> bool:
    """Report whether the library predicts from a saved file what the estimator does."""
    if file.suffix == ".txt":
        import lightgbm

        got = lightgbm.Booster(model_file=file).predict(records.table).reshape(len(records.table), -1)
    else:
        saved = next(cls for cls in type(model).__mro__ if cls.__module__.startswith("xgboost."))(enable_categorical=True)
        saved.load_model(file)
        got = outputs(saved, records.table)[-1]
    # A binary booster returns only the second probability.
    return not verification.share_different([got], [records.want[-1][:, -got.shape[1] :]], verification.TOLERANCE)


def _predict_sparse(model: Any, records: Records, rows: Any) -> list[Any] | None:
    """Return the outputs for some records if their zeros are missing, because `zero_as_missing` is chosen only at the export."""
    with contextlib.suppress(Exception):  # The setting is for numeric matrices; other tables may not convert.
        if isinstance(records.table, np.ndarray):
            return outputs(model, np.where((table := records.table[rows].astype(float)) == 0, np.nan, table))
        table = records.table.iloc[rows]
        numbers = table.select_dtypes(exclude="category").astype(float)
        return outputs(model, table.assign(**numbers.mask(numbers == 0)))
    return None
