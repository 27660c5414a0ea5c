"""Check Weir's results for fitted models against their libraries. The argument is the weir binary."""

import subprocess
import sys
from typing import NamedTuple

import numpy as np
import pandas
import weir

COLUMNS = ["area", "rooms", "city"]
NAMES = ["lightgbm", "xgboost", "pipeline"]


class Fitted(NamedTuple):
    lightgbm: weir.Model
    xgboost: weir.Model
    pipeline: weir.Model
    expected: weir.Table


def features(table):
    return table[COLUMNS].astype({"city": pandas.CategoricalDtype(["bern", "oslo", "rome"])})


@weir.operator(resources={"memory": "1GiB"})
def fit(train: weir.Table, validation: weir.Table, test: weir.Table) -> Fitted:
    from lightgbm import LGBMClassifier
    from sklearn.compose import make_column_transformer
    from sklearn.impute import SimpleImputer
    from sklearn.linear_model import LogisticRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import OneHotEncoder
    from xgboost import XGBClassifier

    x, y = features(train), train.grade
    lightgbm = LGBMClassifier(n_estimators=10, n_jobs=1, verbose=-1).fit(x, y + 0.0)
    xgboost = XGBClassifier(n_estimators=40, early_stopping_rounds=2, enable_categorical=True, n_jobs=1)
    xgboost.fit(x, y, eval_set=[(features(validation), validation.grade)], verbose=False)
    assert xgboost.best_iteration < 39, "early stopping must leave unused trees"
    columns = make_column_transformer((SimpleImputer(), COLUMNS[:2]), (OneHotEncoder(), ["city"]))
    pipeline = make_pipeline(columns, LogisticRegression(max_iter=1000)).fit(train, y)
    expected = test[["id"]].copy()
    for name, model, inputs in zip(NAMES, (lightgbm, xgboost, pipeline), (features(test), features(test), test), strict=True):
        expected[[f"{name}_{i}" for i in range(3)]] = model.predict_proba(inputs).astype(float)
        expected[name] = model.predict(inputs)
    return Fitted(lightgbm, xgboost, pipeline, expected)


@weir.workflow
def flats(table: weir.Table):
    sets = weir.steps.split(data=table, label="grade", ignore=["id"], categories=["city"], missing="mean", validation=0.2)
    fitted = fit(sets.train, sets.validation, sets.test)
    for name in NAMES:
        weir.steps.evaluate(data=sets.test, model=getattr(fitted, name), step=f"evaluate_{name}")
        weir.steps.predict(data=sets.test, model=getattr(fitted, name), step=f"predict_{name}")
    native = weir.steps.train(data=sets.train, optimizer={"name": "adam", "learning_rate": 0.01}, epochs=1)
    weir.steps.compare(data=sets.test, model=native.model, against=fitted.lightgbm)
    weir.steps.deploy(model=weir.steps.export(model=fitted.lightgbm, name="grades", label="grade").model)


@weir.workflow
def areas(table: weir.Table):
    weir.steps.evaluate(data=table, model="areas@1")


def make_table():
    random = np.random.default_rng(1)
    table = pandas.DataFrame({"id": range(600), "city": random.choice(["bern", "oslo", "rome"], 600), "rooms": random.integers(1, 6, 600)})
    table["area"] = random.uniform(2, 12, 600).round(1)
    score = table.area + table.rooms + 3 * (table.city == "oslo") + random.normal(0, 2, 600)
    table["grade"] = np.digitize(score, [9, 13])
    table.loc[::17, "area"] = np.nan
    table.loc[::7, "city"] = np.nan
    return table


def check_workflow(table):
    from sklearn.metrics import accuracy_score, log_loss, roc_auc_score

    run = flats.submit(table).wait(quiet=True)
    test, expected = run.frame("split.test"), run.frame("fit.expected")
    pandas.testing.assert_frame_equal(test, table.loc[expected.id].reset_index(drop=True), check_dtype=False)
    subprocess.run([sys.argv[1], "run", "fetch", str(run.number), "split.test", "test.jsonl"], check=True)
    assert pandas.read_json("test.jsonl", lines=True).id.tolist() == test.id.tolist()
    for name in NAMES:
        want, got = expected[[f"{name}_{i}" for i in range(3)]].to_numpy(), run.frame(f"predict_{name}.table")
        np.testing.assert_allclose(got.filter(like="probability_"), want, atol=1e-5, err_msg=name)
        assert got.prediction.tolist() == expected[name].tolist(), name
        want = want / want.sum(axis=1, keepdims=True)
        metrics = {
            "accuracy": accuracy_score(test.grade, expected[name]),
            "log_loss": log_loss(test.grade, want),
            "auc": roc_auc_score(test.grade, want, multi_class="ovr"),
        }
        for metric, value in metrics.items():
            np.testing.assert_allclose(run[f"evaluate_{name}.{metric}"], value, atol=1e-5, err_msg=f"{name} {metric}")
    assert run["compare.score_against"] == run["evaluate_lightgbm.log_loss"]
    online, offline = weir.predict("grades", test[COLUMNS]), run.frame("predict_lightgbm.table")
    assert online.labels() == offline.prediction.tolist()
    assert (np.float32(online["probabilities"]) == offline.filter(like="probability_").to_numpy("float32")).all()


def check_push(table):
    from sklearn.ensemble import RandomForestRegressor
    from sklearn.metrics import root_mean_squared_error

    table = table.dropna()
    x = table[["rooms", "grade"]].to_numpy()
    forest = RandomForestRegressor(5, max_depth=3, random_state=0).fit(x, table.area)
    assert weir.push(forest, "areas", columns=["rooms", "grade"], label="area") == "areas@1"
    run = areas.submit(table).wait(quiet=True)
    np.testing.assert_allclose(run["evaluate.rmse"], root_mean_squared_error(table.area, forest.predict(x)), rtol=1e-5)


if __name__ == "__main__":
    check_workflow(make_table())
    if sys.argv[2] == "all":
        check_push(make_table())
