"""Writes small ONNX models, each with a JSON file of sample inputs and onnxruntime's outputs."""

import json
import pathlib
import warnings

import numpy as np
import onnx
import onnxruntime
import pandas as pd
import torch
from skl2onnx import to_onnx
from sklearn.compose import ColumnTransformer
from sklearn.ensemble import GradientBoostingClassifier, HistGradientBoostingRegressor, RandomForestClassifier, RandomForestRegressor
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.neural_network import MLPClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler
from torch import nn

DIRECTORY = pathlib.Path(__file__).parent
random = np.random.default_rng(0)


def encode(values):
    if isinstance(values, list):  # one mapping per record, which Weir represents as a row
        values = np.array([[*row.values()] for row in values], np.float32)
    return {"shape": list(values.shape), "type": str(values.dtype), "values": values.ravel().tolist()}


def write_example(name):
    """Writes random inputs for a model, and onnxruntime's outputs for them."""
    session = onnxruntime.InferenceSession(DIRECTORY / f"{name}.onnx", providers=["CPUExecutionProvider"])
    feeds = {}
    for tensor in session.get_inputs():
        shape = [size if isinstance(size, int) else 3 for size in tensor.shape]
        if "string" in tensor.type:
            feeds[tensor.name] = random.choice(["rome", "oslo", "bern", "nowhere"], size=shape).astype(object)
        elif "int64" in tensor.type:
            feeds[tensor.name] = random.integers(0, 5, size=shape)
        else:
            feeds[tensor.name] = random.normal(size=shape).astype(np.float32)
    outputs = session.run(None, feeds)
    example = {"inputs": [encode(x) for x in feeds.values()], "outputs": [encode(x) for x in outputs]}
    (DIRECTORY / f"{name}.json").write_text(json.dumps(example) + "\n")


class Transformer(nn.Module):
    def __init__(self):
        super().__init__()
        self.words = nn.Embedding(20, 8)
        self.layer = nn.TransformerEncoderLayer(8, 2, 16, batch_first=True, activation="gelu")
        self.output = nn.Linear(8, 2)

    def forward(self, x):
        return self.output(self.layer(self.words(x)).mean(1))


class Recurrent(nn.Module):
    def __init__(self, kind, **settings):
        super().__init__()
        self.layer = kind(4, 3, batch_first=True, bidirectional=True, **settings)
        self.output = nn.Linear(6, 2)

    def forward(self, x):
        return self.output(self.layer(x)[0][:, -1])


class Indices(nn.Module):
    """Exercises indexing operators (TopK, Gather, Trilu, CumSum) and Einsum."""

    def forward(self, x):
        records, steps, _ = x.shape
        order = torch.arange(steps)
        best, indices = x.topk(2, 1)
        later = torch.triu(torch.einsum("bik,bjk->bij", x, x), diagonal=1).sum(1, keepdim=True).transpose(1, 2)
        gathered = torch.gather(x, 2, indices.sum(1, keepdim=True) % 4)
        return torch.cat([x.cumsum(1) + order[None, :, None], later * gathered, best.sum(1, keepdim=True).expand(records, steps, 4)], 2)


def write_traced():
    """Writes models with the TorchScript exporter, which emits different operators than the default exporter."""
    torch.manual_seed(0)
    bag = nn.Sequential(nn.EmbeddingBag(20, 4), nn.Linear(4, 2))
    models = {
        "traced-lstm": (Recurrent(nn.LSTM, num_layers=2), torch.randn(2, 5, 4)),
        "traced-gru": (Recurrent(nn.GRU), torch.randn(2, 5, 4)),
        "traced-recurrent": (Recurrent(nn.RNN, nonlinearity="relu"), torch.randn(2, 5, 4)),
        "traced-bag": (bag, torch.randint(0, 20, (2, 5))),
        "traced-indices": (Indices(), torch.randn(2, 5, 4)),
    }
    for name, (model, example) in models.items():
        torch.onnx.export(
            model.eval(), (example,), DIRECTORY / f"{name}.onnx", dynamo=False, dynamic_axes={"x": {0: "n"}}, input_names=["x"]
        )
        write_example(name)


def write_torch():
    torch.manual_seed(0)
    perceptron = nn.Sequential(nn.Linear(6, 8), nn.ReLU(), nn.Linear(8, 3))
    normalized = nn.Sequential(
        nn.Linear(6, 8), nn.LayerNorm(8), nn.SiLU(), nn.BatchNorm1d(8), nn.Dropout(), nn.Linear(8, 3), nn.Softmax(-1)
    )
    convolution = nn.Sequential(
        nn.Conv2d(1, 4, 3, padding=1),
        nn.BatchNorm2d(4),
        nn.ReLU(),
        nn.MaxPool2d(2),
        nn.Conv2d(4, 6, 3, stride=2),
        nn.ReLU(),
        nn.AdaptiveAvgPool2d(1),
        nn.Flatten(),
        nn.Linear(6, 3),
    )
    models = {
        "torch-mlp": (perceptron, torch.randn(1, 6)),
        "torch-normalised": (normalized, torch.randn(4, 6)),
        "torch-convolution": (convolution, torch.randn(1, 1, 12, 12)),
        "torch-transformer": (Transformer(), torch.randint(0, 20, (1, 5))),
    }
    for name, (model, example) in models.items():
        model.eval()
        path = DIRECTORY / f"{name}.onnx"
        torch.onnx.export(model, (example,), path, verbose=False)
        # Strip the source metadata, which would be most of the file.
        written = onnx.load(path, load_external_data=False)
        for part in [written.graph, *written.graph.node, *written.graph.value_info]:
            del part.metadata_props[:]
            part.doc_string = ""
        del written.graph.value_info[:]
        path.write_bytes(written.SerializeToString())
        if not (weights := DIRECTORY / f"{name}.onnx.data").stat().st_size:  # Small weights are stored inline.
            weights.unlink()
        write_example(name)
    torch.onnx.export(Transformer().eval(), (torch.randint(0, 20, (1, 5)),), DIRECTORY / "torch-transformer-traced.onnx", dynamo=False)
    write_example("torch-transformer-traced")


class Image(nn.Module):
    """Has running averages, constants, and two weights with equal initial values."""

    def __init__(self):
        super().__init__()
        self.convolution = nn.Conv2d(1, 3, 3, bias=False)
        self.norm = nn.BatchNorm2d(3)
        self.output = nn.Linear(12, 3)
        self.register_buffer("order", torch.arange(16).flip(0), persistent=False)

    def forward(self, x):
        x = torch.relu(self.norm(self.convolution(x[:, self.order].view(-1, 1, 4, 4))))
        return self.output(x.flatten(1))


class Journey(nn.Module):
    """Has two embeddings of categorical columns."""

    def __init__(self):
        super().__init__()
        import weir

        self.city, self.user = weir.Embedding("city", 3), weir.Embedding("user", 2)
        self.output = nn.Linear(7, 2)

    def forward(self, x):
        return self.output(torch.tanh(torch.cat([x, self.city(), self.user()], 1)))


def write_network():
    """Writes modules as a training job exports them, without parameter values, and an example with modified values."""
    from weir.training.export import network
    from weir.training.values import Values

    torch.manual_seed(0)
    perceptron = nn.Sequential(nn.Linear(784, 128), nn.ReLU(), nn.Linear(128, 10))
    attention = nn.TransformerEncoderLayer(32, 4, 64, batch_first=True)
    transformer = nn.Sequential(nn.Unflatten(1, (20, 32)), attention, nn.Flatten(), nn.Linear(640, 10))
    for name, module, features in (("perceptron", perceptron, 784), ("transformer", transformer, 640)):
        (DIRECTORY / "networks" / f"{name}.onnx").write_bytes(network(module, Values(module).all(), features, 10))

    module = Journey()
    (DIRECTORY / "networks" / "journey.onnx").write_bytes(network(module, Values(module).all(), 2, 2))

    module = Image()
    values = Values(module)
    (DIRECTORY / "networks" / "image.onnx").write_bytes(network(module, values.all(), 16, 3))
    with torch.no_grad():
        for tensor in values.all().values():
            tensor += torch.rand_like(tensor)
    x = torch.randn(5, 16)
    example = {
        "tensors": [{"name": name, "shape": list(tensor.shape)} for name, tensor in values.all().items()],
        "averages": sum(tensor.numel() for tensor in values.averages.values()),
        "values": torch.cat([tensor.detach().flatten() for tensor in values.all().values()]).tolist(),
        "features": x.flatten().tolist(),
        "answers": module.eval()(x).flatten().tolist(),
    }
    (DIRECTORY / "networks" / "image.json").write_text(json.dumps(example) + "\n")


def write_scikit():
    x = random.normal(size=(500, 4)).astype(np.float32)
    two = (x[:, 0] + x[:, 1] ** 2 > 0.7).astype(int)
    three = np.array(["a", "b", "c"])[np.digitize(x[:, 0], [-0.5, 0.5])]
    number = x @ random.normal(size=4)
    models = {
        "scikit-linear": (LinearRegression(), number),
        "scikit-logistic": (make_pipeline(StandardScaler(), LogisticRegression()), two),
        "scikit-softmax": (LogisticRegression(), three),
        "scikit-mlp": (make_pipeline(StandardScaler(), MLPClassifier((8,), max_iter=30)), three),
        "scikit-forest": (RandomForestClassifier(5, max_depth=4, random_state=0), two),
        "scikit-forest-three": (RandomForestClassifier(5, max_depth=4, random_state=0), three),
        "scikit-forest-number": (RandomForestRegressor(5, max_depth=4, random_state=0), number),
        "scikit-boosted": (GradientBoostingClassifier(n_estimators=5, random_state=0), two),
        "scikit-boosted-three": (GradientBoostingClassifier(n_estimators=5, random_state=0), three),
        "scikit-boosted-number": (HistGradientBoostingRegressor(max_iter=5, max_leaf_nodes=8), number),
    }
    for name, (model, labels) in models.items():
        model.fit(x, labels)
        (DIRECTORY / f"{name}.onnx").write_bytes(to_onnx(model, x[:1]).SerializeToString())
        write_example(name)
    table = pd.DataFrame({"age": x[:, 0], "income": x[:, 1], "city": np.array(["rome", "oslo", "bern"])[np.digitize(x[:, 2], [-0.5, 0.5])]})
    numbers = make_pipeline(SimpleImputer(), StandardScaler())
    columns = ColumnTransformer([("numbers", numbers, ["age", "income"]), ("city", OneHotEncoder(handle_unknown="ignore"), ["city"])])
    model = make_pipeline(columns, LogisticRegression()).fit(table, two)
    (DIRECTORY / "scikit-columns.onnx").write_bytes(to_onnx(model, table[:1]).SerializeToString())
    write_example("scikit-columns")


if __name__ == "__main__":
    warnings.filterwarnings("ignore")
    write_torch()
    write_traced()
    write_network()
    write_scikit()
