"""Save fitted models of each supported library, with their predictions for new records: `fitted.py SEED DIR`."""

from __future__ import annotations

import json
import sys
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import catboost
import lightgbm
import numpy as np
import pandas as pd
import sklearn
import xgboost
from sklearn.compose import make_column_transformer
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression, Ridge, RidgeClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, OneHotEncoder
from weir import fitted
from weir.runtime import Refusal
from weir.runtime.sklearn import Pipeline

CITIES = ["İzmir", "Bern", "Oslo"]
NUMBERS, CATEGORIES, STRINGS = ["area", "store"], ["area", "store", "tier"], ["area", "store", "city"]


def make_table(random: np.random.Generator, count: int) -> pd.DataFrame:
    table = pd.DataFrame({"area": random.uniform(20, 200, count), "store": random.choice([7, 12, 105], count)})
    table["city"] = random.choice(CITIES, count)
    table["tier"] = pd.Categorical(random.choice(["a", "b", "c", None], count), ["a", "b", "c"])
    table["at"] = (pd.Timestamp("2026-06-01") + pd.to_timedelta(random.integers(10**7, size=count), "s")).tz_localize("Asia/Tokyo")
    table["price"] = 1000 * table.area + 90_000 * (table.store == 105) + 50_000 * (table.city == CITIES[0]) + 20_000 * (table.tier == "b")
    table["grade"] = np.array(["low", "mid", "top"])[np.digitize(table.price, [120_000, 200_000])]
    table.loc[random.random(count) < 0.1, "area"] = np.nan
    return table


class LogPrice(lightgbm.LGBMRegressor):
    def fit(self, table: Any, label: Any) -> Any:
        return super().fit(table, np.log1p(label))

    def predict(self, table: Any) -> Any:
        return np.expm1(super().predict(table))


class Cautious(xgboost.XGBClassifier):
    def predict(self, table: Any) -> Any:
        return (self.predict_proba(table)[:, 1] > 0.9).astype(int)


class Tariff:
    """An object of no library."""

    def predict(self, table: Any) -> Any:
        return table["at"].dt.hour + 10 * table.city.str.lower().str.len()


class Rule:
    """An object that returns strings."""

    classes_ = ("near", "far")

    def predict(self, table: Any) -> Any:
        return np.where(table.tier == "b", "far", "near")


class Formula:
    def __init__(self, predict: Any) -> None:
        self.predict = predict


def models(train: pd.DataFrame) -> Iterator[tuple[str, str, Any, list[str]]]:
    """Yield the name, the expected runtime, the model and its columns, under the global settings that it needs."""
    is_dear, few = (train.price > 150_000).astype(int), {"n_estimators": 8, "n_jobs": 1}
    quiet, cat = {**few, "verbose": -1}, {"iterations": 8, "cat_features": ["store", "city"], "verbose": 0, "allow_writing_files": False}

    def pipeline(*steps: Any) -> Any:
        encoder = OneHotEncoder(handle_unknown="ignore", sparse_output=False)
        return make_pipeline(make_column_transformer((SimpleImputer(), NUMBERS), (encoder, ["city"])), *steps)

    yield "lightgbm", "trees", lightgbm.LGBMClassifier(**quiet).fit(train[CATEGORIES], train.grade), CATEGORIES
    yield "xgboost", "trees", xgboost.XGBRegressor(enable_categorical=True, **few).fit(train[CATEGORIES], train.price), CATEGORIES
    booster = lightgbm.train({"objective": "binary", "verbose": -1}, lightgbm.Dataset(train[CATEGORIES], is_dear), 8)
    yield "lightgbm-booster", "trees", booster, CATEGORIES
    yield "xgboost-booster", "trees", xgboost.train({}, xgboost.DMatrix(train[NUMBERS], train.price), 8), NUMBERS
    yield "converted", "onnx", pipeline(Ridge()).fit(train[STRINGS], train.price), STRINGS
    yield "lightgbm-subclass", "sklearn", LogPrice(**quiet).fit(train[CATEGORIES], train.price), CATEGORIES
    yield "xgboost-subclass", "sklearn", Cautious(**few).fit(train[NUMBERS], is_dear), NUMBERS
    yield "catboost-regressor", "sklearn", catboost.CatBoostRegressor(**cat).fit(train[STRINGS], train.price), STRINGS
    yield "catboost-classifier", "sklearn", catboost.CatBoostClassifier(**cat).fit(train[STRINGS], train.grade), STRINGS
    yield "no-probabilities", "sklearn", pipeline(RidgeClassifier()).fit(train[STRINGS], train.grade), STRINGS
    yield "strings", "sklearn", Rule(), CATEGORIES
    with sklearn.config_context(transform_output="pandas"):
        by_name = FunctionTransformer(lambda table: table.drop(columns="simpleimputer__store") / 100)
        yield "configured", "sklearn", pipeline(by_name, LogisticRegression()).fit(train[STRINGS], train.grade), STRINGS
    with pd.option_context("mode.string_storage", "python"):  # It lowers İ to two characters, and pyarrow to one.
        yield "plain", "sklearn", Tariff(), ["city", "at"]


def with_storage(table: pd.DataFrame) -> pd.DataFrame:
    return table.astype({"city": object}).astype({"city": "str"})


def cases(model: Any, table: pd.DataFrame, random: np.random.Generator) -> Iterator[dict[str, Any]]:
    """Yield records, some with a missing or unseen value, and the library's prediction for each alone."""
    for i in range(len(table)):
        one = table.iloc[[i]].copy()
        name, value = [("store", np.nan), ("store", 9), ("city", "Rome"), ("", None)][random.integers(4)]
        if name in one:
            one[name] = value
        record = json.loads(one.to_json(orient="records", double_precision=15, date_format="iso"))[0]
        if "at" in one and i % 2:
            record["at"] = one["at"].iloc[0].tz_localize(None).isoformat()
        try:
            predicted = np.ravel(model.predict(xgboost.DMatrix(one) if isinstance(model, xgboost.Booster) else one))
        except catboost.CatBoostError:  # A category cannot be NaN.
            yield {"record": record}
            continue
        if hasattr(model, "predict_proba"):
            yield {"record": record, "want": model.predict_proba(one)[0].tolist(), "label": str(predicted[0])}
        elif predicted.dtype.kind in "OU":
            yield {"record": record, "want": [float(name == predicted[0]) for name in model.classes_], "label": str(predicted[0])}
        else:
            yield {"record": record, "want": predicted.tolist()}


def check_saving(train: pd.DataFrame, directory: Path) -> None:
    """Check what is decided at saving, without serving it."""
    subclass = LogPrice(n_estimators=3, verbose=-1).fit(train[NUMBERS], train.price)
    files = {path.name for path in fitted.save(subclass, directory / "no-records").iterdir()}
    assert "model.pkl" in files and "weir-records.json" not in files, files

    early = {"pred_early_stop": True, "pred_early_stop_freq": 1, "pred_early_stop_margin": 0.1}
    model = lightgbm.LGBMClassifier(n_estimators=8, verbose=-1, **early).fit(train[NUMBERS], train.grade)
    assert (fitted.save(model, directory / "other-booster", [train]) / "model.pkl").exists(), "the booster alone predicts differently"

    assert "pyarrow==" in (fitted.save(Tariff(), directory / "arrow", [train], ["city", "at"]) / "fitted.lock").read_text()
    try:
        fitted.save(Tariff(), directory / "refused", [train])
    except ValueError as error:
        assert "feature_names_in_" in str(error), error
    else:
        raise AssertionError("an object without known columns was saved")


def check_categories(directory: Path) -> None:
    """Categories are stored, with a note, if and only if the predictions need them."""
    names = [f"secret{i:03}" for i in range(60)]
    table = pd.DataFrame({"who": pd.Categorical(names[:50], names, ordered=True), "id": pd.Categorical(range(7000, 7050))})
    for name, (predict, needed) in {
        "values": (lambda t: t.who.astype(object).str.len().fillna(0) + t.id.astype(float), []),
        "codes": (lambda t: t.id.cat.codes + (t.who == "a"), ["id"]),
        "unused-code": (lambda t: t.who.cat.codes == 55, ["who"]),
        "order": (lambda t: t.who > t.who.dtype.categories[0], ["who"]),
        "count": (lambda t: np.full(len(t), len(t.id.cat.categories)), ["id"]),
    }.items():
        text = (fitted.save(Formula(predict), directory / name, [table], ["who", "id"]) / "sklearn.json").read_text()
        assert ("secret" in text, "7049" in text) == ("who" in needed, "id" in needed), name
        assert ("is part of the model" in text) == bool(needed), name


def check_errors(train: pd.DataFrame, directory: Path) -> None:
    recorded = Formula(lambda t: t.absent)
    recorded.feature_names_in_ = ["area"]
    for i, (model, text, cause) in enumerate(
        (
            (Formula(lambda t: t.absent), "raised AttributeError", AttributeError),
            (recorded, "raised AttributeError", AttributeError),
            (Formula(lambda t: t.city), "list them in classes_", ValueError),
        )
    ):
        try:
            fitted.save(model, directory / f"raises-{i}", [train], label="price")
        except ValueError as error:
            assert text in str(error) and isinstance(error.__cause__, cause), error
        else:
            raise AssertionError(f"model {i} was saved")

    cities = ["Bern"] * 3
    for name, columns, text in (
        *(
            ("plain", [cities, ["2026-01-01", bad, ""]], f"record 2 of 3: column at: '{bad}' is not")
            for bad in ("now", "today", "1/7/2026")
        ),
        ("catboost-regressor", [[50.0] * 3, [7, 7, np.nan], cities], "record 3 of 3: with no value for store"),
    ):
        try:
            Pipeline(directory / name, {}).run([np.array(c, object if isinstance(c[0], str) else float)[:, None] for c in columns])
        except Refusal as error:
            assert text in str(error), error
        else:
            raise AssertionError(f"{columns} was accepted")


def main(random: np.random.Generator, directory: Path) -> None:
    train, test, saved = make_table(random, 200), make_table(random, 16), {}
    for name, runtime, model, columns in models(train):
        fitted.save(model, directory / name, [with_storage(train)[[*columns, "price"]]], label="price")
        saved[name] = {"runtime": runtime, "cases": list(cases(model, with_storage(test)[columns], random))}
    (directory / "cases.json").write_text(json.dumps(saved))
    check_saving(train, directory)
    check_categories(directory / "categories")
    check_errors(train, directory)


if __name__ == "__main__":
    warnings.simplefilter("ignore")
    main(np.random.default_rng(int(sys.argv[1])), Path(sys.argv[2]))
