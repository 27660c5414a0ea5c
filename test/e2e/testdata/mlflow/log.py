"""Logs a run, its artifacts and a model with MLflow's client. It contains nothing specific to Weir."""

import math
import pathlib
import tempfile

import mlflow
import numpy as np
import onnx
from mlflow import MlflowClient
from mlflow.exceptions import MlflowException
from onnx import TensorProto, helper

client = MlflowClient()
mlflow.set_experiment("fraud")
with mlflow.start_run(run_name="first", description="a note") as run:
    mlflow.log_params({"rate": 0.1, "depth": 5, "name": "tree"})
    for step in range(50):
        mlflow.log_metric("loss", 1 / (step + 1), step=step)
    mlflow.log_metrics({"auc": 0.8, "norm": math.inf})
    mlflow.set_tag("team", "ads")
    mlflow.log_text("some text", "notes/a b.txt")
    with tempfile.TemporaryDirectory() as folder:
        large = pathlib.Path(folder, "large.bin")
        large.write_bytes(bytes(range(256)) * 40_000)
        mlflow.log_artifact(str(large))
    with mlflow.start_run(run_name="inner", nested=True):
        mlflow.log_metric("auc", 0.7)

found = client.get_run(run.info.run_id)
assert found.data.params == {"rate": "0.1", "depth": "5", "name": "tree"}, found.data.params
assert found.data.metrics == {"loss": 1 / 50, "auc": 0.8, "norm": math.inf}, found.data.metrics
assert found.info.status == "FINISHED"
assert [m.step for m in client.get_metric_history(run.info.run_id, "loss")] == list(range(50))
assert mlflow.artifacts.load_text(f"{found.info.artifact_uri}/notes/a b.txt") == "some text"
local = mlflow.artifacts.download_artifacts(run_id=run.info.run_id, artifact_path="large.bin")
assert pathlib.Path(local).read_bytes() == bytes(range(256)) * 40_000
best = client.search_runs([run.info.experiment_id], "metrics.auc > 0.6 and tags.team = 'ads'")
assert [r.info.run_name for r in best] == ["first"]
inner = client.search_runs([run.info.experiment_id], f"tags.mlflow.parentRunId = '{run.info.run_id}'")
assert [r.info.run_name for r in inner] == ["inner"]
try:
    client.log_param(run.info.run_id, "rate", 0.2)
    raise SystemExit("a logged param was overwritten")
except MlflowException as error:
    assert error.error_code == "INVALID_PARAMETER_VALUE", error

# An ONNX model can be served once it is registered.
graph = helper.make_graph(
    [helper.make_node("Gemm", ["x", "w"], ["y"])],
    "sum",
    [helper.make_tensor_value_info("x", TensorProto.FLOAT, [None, 2])],
    [helper.make_tensor_value_info("y", TensorProto.FLOAT, [None, 1])],
    [helper.make_tensor("w", TensorProto.FLOAT, [2, 1], np.array([1, 10], np.float32))],
)
model = helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8)
onnx.checker.check_model(model)
with mlflow.start_run(run_name="model"):
    info = mlflow.onnx.log_model(model, name="sum", registered_model_name="sum", pip_requirements=["onnx"])
client.set_registered_model_alias("sum", "champion", "1")
assert client.get_model_version_by_alias("sum", "champion").source == info.model_uri
print("logged")
