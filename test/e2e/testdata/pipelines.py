"""Check that ordinary fitted pipelines predict in Weir what they predict in scikit-learn.

Every pipeline is saved and run in this process. Those that the arguments name, or all for "all", are also pushed and served.
"""

import sys
import tempfile
import warnings
from pathlib import Path

import numpy as np
import onnxruntime
import pandas
import weir
from lightgbm import LGBMClassifier, LGBMRegressor
from sklearn import compose, ensemble, linear_model, preprocessing
from sklearn.base import BaseEstimator, TransformerMixin, is_classifier
from sklearn.calibration import CalibratedClassifierCV
from sklearn.decomposition import PCA
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.impute import SimpleImputer
from sklearn.model_selection import FixedThresholdClassifier, GridSearchCV
from sklearn.neighbors import KNeighborsRegressor
from sklearn.neural_network import MLPRegressor
from sklearn.pipeline import make_pipeline
from sklearn.svm import SVC
from sklearn.tree import DecisionTreeClassifier
from weir import fitted
from weir.runtime.sklearn import Pipeline
from xgboost import XGBRegressor

TIES, TIMES, GAPS, MIXED = ["income", "amount"], ["start", "end"], ["income", "age"], ["income", "age", "city", "plan"]


def make_table(count: int, seed: int) -> pandas.DataFrame:
    """Return a table with ties, large numbers, strings and missing values."""
    random = np.random.default_rng(seed)
    table = pandas.DataFrame({"income": random.integers(10, 500, count) * 500.0, "amount": random.integers(10, 400, count) * 100})
    table["start"] = 1_700_000_000 + random.integers(0, 30_000_000, count)
    table["end"] = table.start + random.integers(10, 600, count)
    table["at"] = pandas.to_datetime(table.start, unit="s")
    table["age"] = np.where(random.random(count) < 0.1, np.nan, random.integers(18, 80, count))
    table["city"] = pandas.Series(random.choice(["bern", "oslo", "rome", "00700"], count)).mask(random.random(count) < 0.1)
    table["plan"] = random.choice(["free", "team", "firm"], count)
    table["tier"] = table.plan.astype("category")
    table["member"] = random.random(count) < 0.4
    table["remark"] = [" ".join(random.choice(["late", "paid", "twice", "café"], random.integers(4))) for _ in range(count)]
    table["rate"] = 10 + table.amount / 8000 + 3 * np.sin(table.income / 9000) + (table.end - table.start) / 100
    table["rate"] += 2 * (table.city == "oslo") + 2 * table.city.isna() + (table.plan == "free") + table.age.fillna(90) / 20
    table["risk"] = np.where(table.rate + random.normal(size=count) > 19, "high", "low")
    return table


class Hours(TransformerMixin, BaseEstimator):
    """A step that no installed package has."""

    def fit(self, table: pandas.DataFrame, label: object = None) -> "Hours":
        return self

    def transform(self, table: pandas.DataFrame) -> pandas.DataFrame:
        return table.assign(at=table["at"].dt.hour)


def pipelines() -> dict[str, tuple[BaseEstimator, list[str]]]:
    scaler, function, logistic, ridge = (
        preprocessing.StandardScaler,
        preprocessing.FunctionTransformer,
        linear_model.LogisticRegression,
        linear_model.Ridge,
    )

    def one_hot() -> BaseEstimator:
        return preprocessing.OneHotEncoder(handle_unknown="ignore")

    def mixed(last: BaseEstimator, *strings: BaseEstimator, **options: float) -> tuple[BaseEstimator, list[str]]:
        branches = (make_pipeline(SimpleImputer(), scaler()), GAPS), (make_pipeline(*strings or [one_hot()]), ["city", "plan"])
        return make_pipeline(compose.make_column_transformer(*branches, **options), last), MIXED

    few, quiet = {"n_estimators": 10, "random_state": 0}, {"n_estimators": 10, "n_jobs": 1, "verbose": -1}
    ordinal = preprocessing.OrdinalEncoder(handle_unknown="use_encoded_value", unknown_value=-1, encoded_missing_value=-2)
    words = compose.make_column_transformer((TfidfVectorizer(), "remark"), (scaler(), ["income"]))
    return {
        "scaled-trees": (make_pipeline(scaler(), ensemble.HistGradientBoostingRegressor(max_iter=20)), TIES),
        "unix-times": (linear_model.LinearRegression(), TIMES),
        "lightgbm": mixed(LGBMClassifier(**quiet)),
        "most-frequent": mixed(logistic(), SimpleImputer(strategy="most_frequent"), one_hot()),
        "constant": mixed(logistic(), SimpleImputer(strategy="constant", fill_value="none"), one_hot()),
        "log1p": (make_pipeline(function(np.log1p), ridge()), TIES),
        "log-target": (compose.TransformedTargetRegressor(mixed(ridge())[0], func=np.log, inverse_func=np.exp), MIXED),
        "threshold": (FixedThresholdClassifier(mixed(logistic())[0], threshold=0.2), MIXED),
        "calibrated": (CalibratedClassifierCV(LGBMClassifier(**quiet), cv=2), [*GAPS, "tier"]),
        "logistic": (make_pipeline(scaler(), logistic()), [*TIES, "member"]),
        "one-hot": mixed(ridge()),
        "forest": (ensemble.RandomForestClassifier(**few), GAPS),
        "extra-trees": mixed(ensemble.ExtraTreesRegressor(max_depth=6, **few), ordinal),
        "boosting": (make_pipeline(preprocessing.MinMaxScaler(), ensemble.GradientBoostingClassifier(**few)), TIES + TIMES),
        "tree": (DecisionTreeClassifier(max_depth=6, random_state=0), TIES + TIMES),
        "categories": (ensemble.HistGradientBoostingClassifier(max_iter=10), [*GAPS, "tier"]),
        "sparse-xgboost": mixed(XGBRegressor(n_jobs=1, **few), sparse_threshold=1),
        "target-encoder": mixed(LGBMRegressor(**quiet), preprocessing.TargetEncoder(target_type="continuous")),
        "neighbors": (make_pipeline(scaler(), KNeighborsRegressor()), TIES),
        "network": mixed(MLPRegressor(hidden_layer_sizes=(8,), max_iter=20, random_state=0)),
        "svm": (make_pipeline(scaler(), PCA(2), CalibratedClassifierCV(SVC(), cv=2)), TIES + TIMES),
        "text": (make_pipeline(words, logistic()), ["remark", "income"]),
        "lambda": (make_pipeline(function(lambda table: (table.end - table.start).to_frame()), ridge()), TIMES),
        "own-class": (make_pipeline(function(), Hours(), ridge()), ["at", "amount"]),
        "search": (GridSearchCV(make_pipeline(preprocessing.KBinsDiscretizer(), ridge()), {"ridge__alpha": [1, 10]}, cv=2), TIES),
    }


def run_saved(directory: Path, table: pandas.DataFrame) -> list[np.ndarray]:
    """Run a saved model on the tensors that a request would have."""

    def tensor(name: str, dtype: type) -> np.ndarray:
        columns = table if name == "X" else table[[name]]
        return (columns.astype(object).fillna("").map(str) if dtype is object else columns).to_numpy(dtype)

    if not (directory / "model.onnx").exists():
        model = Pipeline(directory, {})
        return model.run([tensor(port["name"], object if port["datatype"] == "BYTES" else float) for port in model.describe()["inputs"]])
    session = onnxruntime.InferenceSession(directory / "model.onnx")
    return session.run(None, {p.name: tensor(p.name, object if "string" in p.type else np.float32) for p in session.get_inputs()})


def compare(name: str, model: BaseEstimator, table: pandas.DataFrame, got: list) -> float:
    """Return the largest error in standard deviations of the library's predictions."""
    want = model.predict_proba(table) if is_classifier(model) else model.predict(table)
    error = float(abs(np.reshape(got[-1], want.shape) - want).max() / want.std())
    assert error <= 1e-5, f"{name}: off by {error:.2g} deviations"
    assert not is_classifier(model) or list(got[0]) == list(model.predict(table)), f"{name}: other labels"
    return error


def push(model: object, name: str, **settings: object) -> str:
    """Push a model, and return the warnings."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", UserWarning)
        weir.push(model, name, **settings)
    return "\n".join(str(warning.message) for warning in caught)


def check_pipelines(train: pandas.DataFrame, test: pandas.DataFrame, root: Path, served: list[str]) -> None:
    for name, (model, columns) in pipelines().items():
        model.fit(train[columns], train.risk if is_classifier(model) else train.rate)
        directory = fitted.save(model, root / name, [train])
        is_converted = (directory / "model.onnx").exists()
        assert is_converted or name not in ("logistic", "one-hot"), f"{name}: a correct conversion is not used"
        error = compare(name, model, test[columns], run_saved(directory, test[columns]))
        if name in served or served == ["all"]:
            said = push(model, name, reference=train[columns])
            assert ("served by scikit-learn itself" in said) != is_converted, said
            answer = weir.predict(weir.deploy(name), test[columns])
            got = [answer["label"], answer["probabilities"]] if is_classifier(model) else [answer["prediction"]]
            error = compare(name, model, test[columns], got)
        print(name, "onnx" if is_converted else "sklearn", f"{error:.1g}", flush=True)


def check_without_records(train: pandas.DataFrame, test: pandas.DataFrame, root: Path) -> None:
    for name in ("scaled-trees", "unix-times", "most-frequent", "threshold"):
        model, columns = pipelines()[name]
        model.fit(train[columns], train.risk if is_classifier(model) else train.rate)
        compare(name, model, test[columns], run_saved(fitted.save(model, root / name), test[columns]))


def check_refusals(train: pandas.DataFrame, root: Path) -> None:
    """The advice of these refusals is what the pipelines own-class, svm and text follow."""
    hours, columns = pipelines()["own-class"]
    noise = preprocessing.FunctionTransformer(lambda table: table * np.random.default_rng().random())
    for i, (model, table, tables, advice) in enumerate(
        (
            (hours, train[columns], [], "as 'reference'"),
            (make_pipeline(Hours(), linear_model.Ridge()), train[columns], [train], "FunctionTransformer() as the first step"),
            (make_pipeline(TfidfVectorizer(), linear_model.Ridge()), train.remark, [train], "make_column_transformer"),
            (make_pipeline(noise, linear_model.Ridge()), train[TIES], [train], "use no random step"),
        )
    ):
        try:
            fitted.save(model.fit(table, train.member), root / str(i), tables)
        except ValueError as error:
            assert advice in str(error), error
        else:
            raise AssertionError(f"{model} was accepted")


def check_sparse(train: pandas.DataFrame) -> None:
    x = preprocessing.OneHotEncoder().fit_transform(train[["plan"]])
    model, records = XGBRegressor(n_estimators=5, n_jobs=1).fit(x, train.rate - 19), pandas.DataFrame(x.toarray(), columns=["a", "b", "c"])
    said = push(model, "sparse")
    assert "trained on a sparse matrix" in said and "no verification records" in said, said
    for is_sparse in (False, True):
        said = push(model, "sparse", columns=list(records), reference=records, zero_as_missing=is_sparse)
        assert not said, said
    compare("sparse", model, x, [weir.predict(weir.deploy("sparse"), records)["prediction"]])


if __name__ == "__main__":
    warnings.simplefilter("ignore")
    train, test = make_table(600, 0), make_table(300, 1)
    with tempfile.TemporaryDirectory() as temporary:
        check_pipelines(train, test, Path(temporary, "verified"), sys.argv[1:])
        check_without_records(train, test, Path(temporary, "unverified"))
        check_refusals(train, Path(temporary, "refused"))
    check_sparse(train)
