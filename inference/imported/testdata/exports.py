"""Exports models as their users do: python exports.py DIRECTORY all|quick.

Each NAME.onnx comes with a NAME.json that has seeded inputs and the outputs of onnxruntime, as tensors of the Open
Inference Protocol. "quick" omits PyTorch's default exporter, which takes seconds for each model.
"""

import base64
import json
import struct
import sys
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import lightgbm
import numpy as np
import onnx
import onnxmltools
import onnxruntime
import pandas as pd
import torch
import xgboost
from numpy.typing import NDArray
from onnxmltools.convert.common.data_types import FloatTensorType
from skl2onnx import to_onnx
from sklearn import compose, decomposition, ensemble, impute, linear_model, naive_bayes, preprocessing, svm, tree
from sklearn.cluster import KMeans
from sklearn.discriminant_analysis import LinearDiscriminantAnalysis
from sklearn.neighbors import KNeighborsRegressor
from sklearn.neural_network import MLPClassifier, MLPRegressor
from sklearn.pipeline import make_pipeline
from torch import Tensor, nn
from torch.nn import functional

Array = NDArray[Any]
Export = tuple[str, onnx.ModelProto, list[Array]]

DATATYPES = {"float32": "FP32", "float64": "FP64", "int64": "INT64", "int32": "INT32", "bool": "BOOL", "object": "BYTES"}
rng = np.random.default_rng(1)
X = rng.normal(size=(300, 5)).astype(np.float32)
NUMBER = X[:, 0] - 2 * X[:, 1] + X[:, 2] * X[:, 3]
TARGETS = {"number": NUMBER, "binary": (NUMBER > 0).astype(np.int64), "three": np.digitize(NUMBER, [-1, 1])}
NEW = (rng.normal(size=(40, 5)) * rng.choice([1, 1, 3], (40, 1))).astype(np.float32)


def with_missing(x: Array) -> Array:
    return np.where(rng.random(x.shape) < 0.1, np.nan, x).astype(x.dtype)


def name_of(estimator: Any) -> str:
    return type(estimator).__name__


def scikit_learn() -> Iterator[Export]:
    classifiers = [
        linear_model.LogisticRegression(),
        linear_model.RidgeClassifier(),
        linear_model.SGDClassifier(loss="log_loss"),
        svm.LinearSVC(),
        svm.SVC(),
        LinearDiscriminantAnalysis(),
        naive_bayes.GaussianNB(),
        tree.DecisionTreeClassifier(max_depth=5),
        ensemble.RandomForestClassifier(7, max_depth=5),
        ensemble.GradientBoostingClassifier(n_estimators=7),
        ensemble.AdaBoostClassifier(n_estimators=4),
        MLPClassifier((8,), max_iter=20),
    ]
    for estimator in classifiers:
        for target, y in [("binary", TARGETS["binary"]), ("names", np.array(["low", "mid", "high"])[TARGETS["three"]])]:
            yield f"{name_of(estimator)}-{target}", to_onnx(estimator.fit(X, y), X[:1]), [NEW]
    others = [
        linear_model.LinearRegression(),
        linear_model.HuberRegressor(),
        svm.SVR(),
        KNeighborsRegressor(3),
        tree.DecisionTreeRegressor(max_depth=5),
        ensemble.ExtraTreesRegressor(7, max_depth=5),
        ensemble.GradientBoostingRegressor(n_estimators=7),
        MLPRegressor(hidden_layer_sizes=(8,), max_iter=20),
        KMeans(3),
        decomposition.PCA(3),
        preprocessing.RobustScaler(),
        preprocessing.MinMaxScaler(),
        preprocessing.Normalizer("max"),
        preprocessing.PolynomialFeatures(2),
        preprocessing.KBinsDiscretizer(3, encode="onehot-dense"),
    ]
    for estimator in others:
        yield name_of(estimator), to_onnx(estimator.fit(X, NUMBER), X[:1]), [NEW]
    double = X.astype(np.float64)
    for estimator in [linear_model.Ridge(), preprocessing.StandardScaler(), MLPRegressor(hidden_layer_sizes=(8,), max_iter=20)]:
        yield f"{name_of(estimator)}-double", to_onnx(estimator.fit(double, NUMBER), double[:1]), [NEW.astype(np.float64)]
    # These encoders reject unknown categories, which synthetic records would have.
    frame = pd.DataFrame({"age": with_missing(X[:, 0]), "shop": rng.choice([10, 20, 30], len(X))})
    frame["city"] = pd.Series(rng.choice(["Oslo", "Köln", "Lima"], len(X)), dtype=object)
    for estimator in [linear_model.LogisticRegression(), svm.SVC()]:
        numbers = make_pipeline(impute.SimpleImputer(), preprocessing.StandardScaler())
        columns = compose.make_column_transformer(
            (numbers, ["age"]), (preprocessing.OneHotEncoder(), ["shop"]), (preprocessing.OneHotEncoder(), ["city"])
        )
        pipeline = make_pipeline(columns, estimator).fit(frame, TARGETS["binary"])
        yield f"{name_of(estimator)}-columns", to_onnx(pipeline, frame[:1]), [frame[[c]].to_numpy()[:40] for c in frame]


def boosters() -> Iterator[Export]:
    types = [("x", FloatTensorType([None, 5]))]
    x, new = with_missing(X), with_missing(NEW)
    small: dict[str, Any] = {"n_estimators": 8, "max_depth": 4, "n_jobs": 1}
    for name, estimator, y in [
        ("binary", xgboost.XGBClassifier(**small), TARGETS["binary"]),
        ("rare", xgboost.XGBClassifier(**small), (NUMBER > 3).astype(int)),
        ("three", xgboost.XGBClassifier(**small), TARGETS["three"]),
        ("pruned", xgboost.XGBClassifier(gamma=3, tree_method="exact", **small), TARGETS["binary"]),
        ("number", xgboost.XGBRegressor(**small), NUMBER),
        ("logistic", xgboost.XGBRegressor(objective="reg:logistic", **small), TARGETS["binary"]),
        ("counts", xgboost.XGBRegressor(objective="count:poisson", **small), TARGETS["three"]),
        ("forest", xgboost.XGBRFRegressor(**small), NUMBER),
    ]:
        yield f"xgboost-{name}", onnxmltools.convert_xgboost(estimator.fit(x, y), initial_types=types), [new]
    small |= {"verbose": -1, "min_data_per_group": 5, "cat_smooth": 1, "min_child_samples": 5}
    shops, new_shops = x.copy(), new.copy()
    shops[:, 4], new_shops[:, 4] = rng.integers(12, size=len(x)), rng.integers(14, size=len(new))
    shifted = NUMBER + 4 * np.isin(shops[:, 4], [1, 4, 5, 9])
    for name, estimator, y in [
        ("binary", lightgbm.LGBMClassifier(**small), shifted > 1),
        ("three", lightgbm.LGBMClassifier(**small), np.digitize(shifted, [0, 3])),
        ("number", lightgbm.LGBMRegressor(**small), shifted),
        ("counts", lightgbm.LGBMRegressor(objective="poisson", **small), np.abs(shifted)),
        ("dart", lightgbm.LGBMRegressor(boosting_type="dart", **small), shifted),
        ("forest", lightgbm.LGBMRegressor(boosting_type="rf", subsample=0.7, subsample_freq=1, **small), shifted),
    ]:
        for suffix, categorical in [("", []), ("-categories", [4])]:
            estimator.fit(shops, y.astype(int) if y.dtype == bool else y, categorical_feature=categorical)
            yield f"lightgbm-{name}{suffix}", onnxmltools.convert_lightgbm(estimator, initial_types=types), [new_shops]


class Net(nn.Module):
    """Calls a function with its layers and the inputs."""

    def __init__(self, function: Callable[..., Any], *layers: nn.Module) -> None:
        super().__init__()
        self.function, self.layers = function, nn.ModuleList(layers)

    def forward(self, x: Tensor) -> Any:
        return self.function(*self.layers, x)


def modules() -> dict[str, tuple[nn.Module, Tensor]]:
    torch.manual_seed(1)
    rows, lines, images, volumes = (torch.randn(6, *shape) for shape in [(8,), (5, 8), (4, 9, 9), (2, 4, 4, 4)])
    ids, tokens = torch.randint(-(2**62), 2**62, (6, 3)), torch.randint(20, (6, 5))
    chain, encoder = nn.Sequential, nn.TransformerEncoderLayer(8, 2, 16, batch_first=True)
    return {
        "perceptron": (chain(nn.Linear(8, 8), nn.BatchNorm1d(8), nn.ReLU(), nn.Dropout(), nn.Linear(8, 3), nn.Softmax(1)), rows),
        "activations": (chain(nn.GELU(), nn.SiLU(), nn.ELU(), nn.PReLU(), nn.Hardswish(), nn.Softplus(), nn.LogSoftmax(1)), rows),
        "double": (chain(nn.Linear(8, 4), nn.Tanh()).double(), rows.double()),
        "normalized": (Net(lambda norm, x: functional.normalize(norm(x)).clamp(-0.5, 0.5), nn.LayerNorm(8)), rows),
        "statistics": (Net(lambda x: torch.stack([x.std(1), x.logsumexp(1), x.amax(1), x.cumsum(1)[:, 3], x.prod(1)], 1)), rows),
        "top": (Net(lambda x: x.topk(3)), rows),
        "top-ids": (Net(lambda x: x.topk(2)[0]), ids),
        "hashed": (Net(lambda table, x: table(x % 1000).mean(1).sigmoid(), nn.Embedding(1000, 4)), ids),
        "buckets": (Net(lambda x: torch.cat([x.abs() // 7, -x, (x.int() * 3).long()], 1)), ids),
        "masked": (Net(lambda table, x: (table(x) * (x > 3).unsqueeze(-1)).sum(1), nn.Embedding(20, 4)), tokens),
        "interactions": (Net(lambda x: torch.einsum("bik,bjk->bij", x, x).triu(1).flatten(1)), lines),
        "transformer": (chain(nn.Embedding(20, 8), encoder, nn.Flatten(), nn.Linear(40, 2)), tokens),
        "lstm": (Net(lambda layer, x: layer(x)[0][:, -1], nn.LSTM(8, 4, 2, batch_first=True, bidirectional=True)), lines),
        "gru": (Net(lambda layer, x: layer(x)[1][0], nn.GRU(8, 4, batch_first=True)), lines),
        "conv1d": (chain(nn.Conv1d(5, 4, 3, padding=2, dilation=2, padding_mode="circular"), nn.AvgPool1d(3, 2, ceil_mode=True)), lines),
        "conv2d": (chain(nn.Conv2d(4, 4, 3, groups=2), nn.BatchNorm2d(4), nn.MaxPool2d(2, ceil_mode=True), nn.Flatten()), images),
        "instance": (chain(nn.InstanceNorm2d(4), nn.GroupNorm(2, 4), nn.ReflectionPad2d(1), nn.AdaptiveAvgPool2d(1)), images),
        "upsampling": (chain(nn.ConvTranspose2d(4, 2, 2, 2), nn.Upsample(scale_factor=2)), images),
        "indices": (nn.MaxPool2d(3, return_indices=True), images[:1]),
        "conv3d": (chain(nn.Conv3d(2, 2, 2), nn.MaxPool3d(2)), volumes),
    }


def describe(x: Any) -> dict[str, Any]:
    if isinstance(x, list):  # from ZipMap
        x = np.array([[*row.values()] for row in x], np.float32)
    data = b"".join(struct.pack("<I", len(s.encode())) + s.encode() for s in x.ravel()) if x.dtype == object else x.tobytes()
    return {"Datatype": DATATYPES[x.dtype.name], "Shape": x.shape, "Data": base64.b64encode(data).decode()}


def record(path: Path, inputs: list[Array]) -> None:
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(path, options)
    outputs = session.run(None, {info.name: x for info, x in zip(session.get_inputs(), inputs, strict=True)})
    path.with_suffix(".json").write_text(json.dumps({"Inputs": [*map(describe, inputs)], "Outputs": [*map(describe, outputs)]}))


def main() -> None:
    warnings.simplefilter("ignore")
    onnxruntime.set_default_logger_severity(4)
    np.random.seed(1)  # for estimators without a random_state
    torch.set_num_threads(1)
    directory = Path(sys.argv[1])
    for name, model, inputs in [*scikit_learn(), *boosters()]:
        onnx.save(model, directory / f"{name}.onnx")
        record(directory / f"{name}.onnx", inputs)
    for name, (module, x) in modules().items():
        batch = len(x) > 1  # Otherwise the file has a fixed batch size.
        path = directory / f"torch-traced-{name}.onnx"
        torch.onnx.export(module.eval(), (x,), path, dynamo=False, input_names=["x"], dynamic_axes={"x": [0]} if batch else None)
        record(path, [x.numpy()])
        if sys.argv[2] == "all":
            path = directory / f"torch-{name}.onnx"
            torch.onnx.export(module, (x,), path, verbose=False, dynamic_shapes=({0: "records"},) if batch else None)
            record(path, [x.numpy()])


if __name__ == "__main__":
    main()
