"""Train LightGBM and XGBoost models, and record what the libraries predict after loading their files.

trees.py train DIR quick|all   writes DIR/NAME/model and DIR/NAME.json
trees.py onnx DIR              checks each DIR/NAME.onnx in onnxruntime against DIR/NAME.json
"""

import json
import sys
from pathlib import Path

import numpy as np

QUICK = {"lightgbm-binary", "lightgbm-multiclass-zero", "xgboost-estimator", "xgboost-dart"}
CATEGORIES = {"city": [f"city {i}" for i in range(70)], "store": [35, 10, 20, 4000], "size": ["s", "m", "l"]}
ZERO_BAND = float(np.float32(1e-35))

# Each case has the kind of its label, the kind of its table, and the library's parameters.
LIGHTGBM = {
    "binary": ("binary", "pandas", {"objective": "binary", "sigmoid": 0.7}),
    "binary-codes": ("binary", "codes", {"objective": "binary", "max_cat_to_onehot": 100}),
    "multiclass-zero": ("classes", "pandas", {"objective": "multiclass", "num_class": 3, "zero_as_missing": True}),
    "multiclass": ("classes", "numbers", {"objective": "multiclass", "num_class": 3}),
    "ova": ("classes", "pandas", {"objective": "multiclassova", "num_class": 3, "sigmoid": 2}),
    "ordered": ("number", "ordered", {}),
    "no-missing": ("number", "numbers", {"use_missing": False}),
    "deep": ("number", "pandas", {"num_leaves": 200, "min_data_in_leaf": 1}),
    "stump": ("number", "numbers", {"min_data_in_leaf": 5000}),
    "sqrt": ("number", "pandas", {"reg_sqrt": True}),
    "forest": ("binary", "pandas", {"objective": "binary", "boosting": "rf", "bagging_fraction": 0.6, "bagging_freq": 1}),
    "forest-classes": ("classes", "codes", {"objective": "multiclass", "num_class": 3, "boosting": "rf", "feature_fraction": 0.5}),
    "dart": ("number", "pandas", {"boosting": "dart", "drop_rate": 0.5}),
    "goss": ("number", "codes", {"data_sample_strategy": "goss"}),
    "early-stopping": ("number", "pandas", {"early_stopping_round": 2, "learning_rate": 0.9}),
    "custom": ("number", "pandas", {"objective": lambda scores, data: (scores - data.get_label(), np.ones(len(scores)))}),
    **{name: ("number", "pandas", {"objective": name}) for name in ["regression_l1", "huber", "fair", "quantile", "mape"]},
    **{name: ("positive", "pandas", {"objective": name}) for name in ["poisson", "gamma", "tweedie"]},
    **{name: ("binary", "codes", {"objective": name}) for name in ["cross_entropy", "cross_entropy_lambda"]},
    **{name: ("rank", "pandas", {"objective": name}) for name in ["lambdarank", "rank_xendcg"]},
}
XGBOOST = {
    "estimator": ("binary", "pandas", {"learning_rate": 1.0}),
    "dart": ("classes", "pandas", {"objective": "multi:softprob", "num_class": 3, "booster": "dart", "rate_drop": 0.3}),
    "binary-codes": ("binary", "codes", {"objective": "binary:logistic", "max_cat_to_onehot": 100}),
    "softmax": ("classes", "numbers", {"objective": "multi:softmax", "num_class": 3}),
    "pruned": ("number", "numbers", {"tree_method": "exact", "gamma": 8}),
    "approx": ("number", "ordered", {"tree_method": "approx"}),
    "deep": ("number", "pandas", {"grow_policy": "lossguide", "max_depth": 0, "max_leaves": 150}),
    "stump": ("number", "numbers", {"gamma": 1e9}),
    "forest": ("classes", "pandas", {"objective": "multi:softprob", "num_class": 3, "num_parallel_tree": 3, "subsample": 0.6}),
    "early-stopping": ("number", "pandas", {"learning_rate": 1.0}),
    "targets": ("numbers", "numbers", {}),
    "labels": ("binaries", "numbers", {"objective": "binary:logistic"}),
    "quantiles": ("number", "pandas", {"objective": "reg:quantileerror", "quantile_alpha": [0.4, 0.5, 0.6]}),
    **{name: ("number", "pandas", {"objective": f"reg:{name}"}) for name in ["absoluteerror", "pseudohubererror"]},
    **{name: ("positive", "pandas", {"objective": f"reg:{name}"}) for name in ["gamma", "tweedie", "squaredlogerror"]},
    "poisson": ("positive", "codes", {"objective": "count:poisson"}),
    "cox": ("positive", "numbers", {"objective": "survival:cox"}),
    "aft": ("positive", "numbers", {"objective": "survival:aft"}),
    "logistic": ("binary", "pandas", {"objective": "reg:logistic"}),
    "logitraw": ("binary", "pandas", {"objective": "binary:logitraw"}),
    **{name: ("rank", "pandas", {"objective": f"rank:{name}"}) for name in ["ndcg", "pairwise"]},
}


def draw(rng, count):
    """Return rows of four numbers and three category codes."""
    x = np.c_[rng.normal(size=(count, 2)), rng.integers(-2, 3, count), rng.lognormal(8, 3, count)]
    x = np.c_[x, np.column_stack([rng.integers(0, len(names), count) for names in CATEGORIES.values()])]
    x[:, 1:][rng.random((count, x.shape[1] - 1)) < 0.1] = np.nan  # The first column is complete in training.
    return x


def label(rng, x, kind):
    z = np.nan_to_num(x, nan=1.5)
    y = z[:, 0] * z[:, 1] + (z[:, 2] == 0) + np.log(z[:, 3]) / 4 + np.sin(z[:, 4:] * 7).sum(axis=1) + rng.normal(size=len(x))
    classes = np.digitize(y, np.quantile(y, [0.3, 0.7]))
    binaries = np.c_[classes == 2, classes == 0].astype(int)
    kinds = {"number": y, "numbers": np.c_[y, -y * y], "positive": np.exp(y / 3), "binary": binaries[:, 0], "binaries": binaries}
    return kinds.get(kind, classes)


def table(x, kind):
    import pandas as pd

    if kind in ("numbers", "codes"):
        return x
    frame = pd.DataFrame(x[:, :4], columns=["a", "b", "count", "amount"])
    for i, (name, names) in enumerate(CATEGORIES.items()):
        codes = np.nan_to_num(x[:, 4 + i], nan=-1).astype(int)
        frame[name] = pd.Categorical.from_codes(codes, names, ordered=kind == "ordered" and name == "store")
    return frame


def edge_rows(rng, splits, kind):
    """Return rows in which every number is at a threshold or next to it, in float64 or float32."""
    x = draw(rng, 300)
    for column in range(7 if kind == "numbers" else 4):
        at = np.array([t for feature, t in splits if feature == column and abs(t) < 1e30] + [0.0, ZERO_BAND, -ZERO_BAND])
        neighbors = [np.nextafter(at.astype(np.float32), np.float32(side)).astype(float) for side in (-np.inf, np.inf)]
        values = np.concatenate([at, *neighbors, (at + neighbors[0]) / 2, [np.nan] * (len(at) // 4 + 1)])
        x[:, column] = rng.choice(values, len(x))
        nudged = np.nextafter(x[:, column], rng.choice([-np.inf, np.inf], len(x)))
        x[:, column] = np.where(rng.random(len(x)) < 0.4, nudged, x[:, column])
    if kind == "codes":
        x[:20, 4:] = rng.choice([-1, 70, 5000], (20, 3))  # unseen codes
    return x


def run_lightgbm(rng, path, name, target, kind, parameters):
    import lightgbm

    def dataset(count):
        x = draw(rng, count)
        group = [20] * (count // 20) if target == "rank" else None
        categorical = [4, 5, 6] if kind == "codes" else "auto"
        return lightgbm.Dataset(table(x, kind), label(rng, x, target), group=group, categorical_feature=categorical)

    defaults = {"verbose": -1, "num_threads": 1, "min_data_per_group": 5, "cat_smooth": 1}
    lightgbm.train(defaults | parameters, dataset(1200), 20, valid_sets=[dataset(200)]).save_model(path)
    booster = lightgbm.Booster(model_file=path)
    fields = [line.partition("=") for line in path.read_text().splitlines()]
    features, thresholds = ([float(v) for k, _, line in fields if k == key for v in line.split()] for key in ("split_feature", "threshold"))
    x = edge_rows(rng, list(zip(features, thresholds, strict=True)), kind)
    contributions = booster.predict(table(x, kind), pred_contrib=True)
    if parameters.get("boosting") == "rf":  # LightGBM explains the sum of the trees, although it predicts their mean.
        contributions /= booster.current_iteration()
    return x, booster.predict(table(x, kind)), contributions


def run_xgboost(rng, path, name, target, kind, parameters):
    import xgboost

    def matrix(x, y=None):
        types = ["q"] * 4 + ["c"] * 3 if kind == "codes" else None
        data = xgboost.DMatrix(table(x, kind), y, feature_types=types, enable_categorical=True)
        if y is not None and target == "rank":
            data.set_group([20] * (len(x) // 20))
        if y is not None and name == "aft":
            data.set_info(label_lower_bound=y, label_upper_bound=y)
        return data

    (x, y), (held_x, held_y) = ((x, label(rng, x, target)) for x in (draw(rng, 1200), draw(rng, 200)))
    if name == "estimator":
        model = xgboost.XGBClassifier(n_estimators=20, early_stopping_rounds=3, enable_categorical=True, **parameters)
        model.fit(table(x, kind), y, eval_set=[(table(held_x, kind), held_y)], verbose=False)
    else:
        patience = 3 if name == "early-stopping" else None
        evals = [(matrix(held_x, held_y), "validation")]
        model = xgboost.train(parameters, matrix(x, y), 12, evals=evals, early_stopping_rounds=patience, verbose_eval=False)
    saved = path.with_suffix(".ubj" if len(name) % 2 else ".json")
    model.save_model(saved)
    booster = xgboost.Booster(model_file=saved)
    document = json.loads(booster.save_raw("json"))["learner"]["gradient_booster"]
    trees = document.get("gbtree", document)["model"]["trees"]
    splits = [(f, float(np.float32(t))) for tree in trees for f, t in zip(tree["split_indices"], tree["split_conditions"], strict=True)]
    x = edge_rows(rng, splits, kind)
    if name == "estimator":
        model = xgboost.XGBClassifier()
        model.load_model(saved)
        assert model.best_iteration + 1 < booster.num_boosted_rounds()
        predictions, booster = model.predict_proba(table(x, kind))[:, 1], booster[: model.best_iteration + 1]
    elif name == "softmax":  # Its predictions are only the labels.
        odds = np.exp(booster.predict(matrix(x), output_margin=True))
        predictions = odds / odds.sum(axis=1, keepdims=True)
    else:
        predictions = booster.predict(matrix(x))
    saved.rename(path)
    return x, predictions, booster.predict(matrix(x), pred_contribs=True)


def train(directory, size):
    for library, cases, run in [("lightgbm", LIGHTGBM, run_lightgbm), ("xgboost", XGBOOST, run_xgboost)]:
        for seed, (name, (target, kind, parameters)) in enumerate(cases.items()):
            case = directory / f"{library}-{name}"
            if size == "quick" and case.name not in QUICK:
                continue
            case.mkdir()
            x, predictions, contributions = run(np.random.default_rng(seed), case / "model", name, target, kind, parameters)
            columns = [["" if np.isnan(v) else repr(float(v)) for v in column] for column in x.T]
            if kind in ("pandas", "ordered"):  # An unseen category counts as missing.
                for i, names in enumerate(CATEGORIES.values(), 4):
                    columns[i] = [["", "unseen"][row % 2] if np.isnan(v) else str(names[int(v)]) for row, v in enumerate(x[:, i])]
            expected = {
                "predictions": predictions.reshape(len(x), -1).tolist(),
                "contributions": contributions.reshape(len(x), -1).tolist(),
            }
            case.with_suffix(".json").write_text(json.dumps({"columns": columns, **expected}))


def check_onnx(directory):
    import onnxruntime

    for path in sorted(directory.glob("*.onnx")):
        case, session = json.loads(path.with_suffix(".json").read_text()), onnxruntime.InferenceSession(path)
        inputs = {
            port.name: np.array(column if port.type == "tensor(string)" else [float(v or "nan") for v in column])
            for port, column in zip(session.get_inputs(), case["columns"], strict=True)
        }
        want = np.array(case["predictions"])
        got = session.run(None, inputs)[-1].reshape(len(want), -1)[:, -want.shape[1] :]
        np.testing.assert_allclose(got, want, rtol=0, atol=1e-5 * np.abs(want).max(), err_msg=path.name)


if sys.argv[1] == "train":
    train(Path(sys.argv[2]), sys.argv[3])
else:
    check_onnx(Path(sys.argv[2]))
