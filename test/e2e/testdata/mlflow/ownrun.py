"""A step with 'mlflow: true'. Its arguments are the id of another run, the file that receives its token, and another model."""

import os
import sys
import urllib.error
import urllib.request
from pathlib import Path

import mlflow

other, token = sys.argv[1], os.environ["MLFLOW_TRACKING_TOKEN"]
print("the token is", token)
with mlflow.start_run() as run:
    mlflow.log_param("depth", 2)
    mlflow.log_param("depth", 3)
    mlflow.log_metric("score", 0.5, step=1)
    mlflow.log_text("logged", "note.txt")
    assert mlflow.artifacts.load_text(run.info.artifact_uri + "/note.txt") == "logged"

client = mlflow.MlflowClient()
assert client.get_run(run.info.run_id).data.params["depth"] == "3"
assert [m.value for m in client.get_metric_history(run.info.run_id, "score")] == [0.5]
assert client.create_run(client.create_experiment("another")).info.run_id == run.info.run_id
model, other_model = client.create_logged_model("0"), sys.argv[3]
client.log_model_artifact(model.model_id, __file__)
assert mlflow.artifacts.load_text(model.artifact_location + "/ownrun.py") == Path(__file__).read_text()
assert [m.model_id for m in client.search_logged_models(["0", model.experiment_id])] == [model.model_id]
files = run.info.artifact_uri.replace(run.info.run_id, other)
for name, call in {
    "read": lambda: client.get_run(other),
    "metric": lambda: client.log_metric(other, "score", 1),
    "tag": lambda: client.set_tag(other, "a", "b"),
    "download": lambda: mlflow.artifacts.load_text(files + "/secret.txt"),
    "nest": lambda: client.create_run(run.info.experiment_id, tags={"mlflow.parentRunId": other}),
    "model": lambda: client.create_logged_model(run.info.experiment_id, source_run_id=other),
    "read model": lambda: client.get_logged_model(other_model),
    "change model": lambda: client.finalize_logged_model(other_model, "READY"),
    "score model": lambda: client.log_metric(run.info.run_id, "score", 1, model_id=other_model),
    "model file": lambda: mlflow.artifacts.load_text(model.artifact_location.replace(model.model_id, other_model) + "/secret.txt"),
    "search": lambda: client.search_runs([run.info.experiment_id]),
    "delete": lambda: client.delete_run(run.info.run_id),
}.items():
    try:
        call()
        sys.exit(f"{name}: allowed")
    except mlflow.MlflowException as error:
        assert "valid only for" in str(error) or "403" in str(error), (name, error)

address = os.environ["MLFLOW_TRACKING_URI"].replace("https", "http")
for path in ("/api/v1/runs", f"/api/2.0/mlflow-artifacts/artifacts/0/{other}/artifacts/secret.txt"):
    try:
        urllib.request.urlopen(urllib.request.Request(address + path, headers={"Authorization": f"Bearer {token}"}))
        sys.exit(f"{path}: allowed")
    except urllib.error.HTTPError as error:
        assert error.code == 403, (path, error)
Path(sys.argv[2]).write_text(token)
