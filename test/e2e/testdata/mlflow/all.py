"""Exercises the commonly used parts of MLflow's client against any tracking server."""

import os
import time
import warnings

import matplotlib

matplotlib.use("Agg")

import matplotlib.pyplot as plt
import mlflow
import numpy as np
import pandas as pd
from mlflow import MlflowClient
from mlflow.entities import Metric, ViewType
from mlflow.exceptions import MlflowException
from sklearn.linear_model import LogisticRegression
from sklearn.model_selection import GridSearchCV

warnings.filterwarnings("ignore")
client = MlflowClient()
features = np.random.default_rng(0).random((60, 4)).astype(np.float32)
labels = (features[:, 0] > 0.5).astype(int)


def inputs_figures_and_tables() -> None:
    with mlflow.start_run() as run:
        data = mlflow.data.from_pandas(pd.DataFrame(features, columns=list("abcd")), source="x.csv", name="mine")
        mlflow.log_input(data, context="training")
        figure = plt.figure()
        plt.plot([1, 2])
        mlflow.log_figure(figure, "plots/line.png")
        mlflow.log_table({"question": ["a", "b"], "n": [1, 2]}, "table.json")
    read = client.get_run(run.info.run_id).inputs.dataset_inputs[0]
    assert (read.dataset.name, read.tags[0].value) == ("mine", "training")
    assert [f.path for f in client.list_artifacts(run.info.run_id)] == ["plots", "table.json"]
    assert len(mlflow.load_table("table.json", run_ids=[run.info.run_id])) == 2


def models_and_aliases() -> None:
    model = LogisticRegression().fit(features, labels)
    with mlflow.start_run():
        logged = mlflow.sklearn.log_model(model, name="iris", registered_model_name="iris", pip_requirements=["scikit-learn"])
        mlflow.log_metric("accuracy", 0.9, model_id=logged.model_id)
    client.set_registered_model_alias("iris", "champion", "1")
    predictions = mlflow.pyfunc.load_model("models:/iris@champion").predict(features)
    assert (predictions == model.predict(features)).all()
    assert mlflow.get_logged_model(logged.model_id).metrics[0].value == 0.9
    client.set_model_version_tag("iris", "1", "a", "b")
    client.update_registered_model("iris", "flowers")
    assert client.get_model_version("iris", "1").tags == {"a": "b"}
    assert [(m.name, m.description, m.aliases) for m in client.search_registered_models()] == [("iris", "flowers", {"champion": "1"})]
    client.delete_registered_model("iris")
    assert client.search_registered_models() == []


def autologging() -> None:
    mlflow.sklearn.autolog(log_models=False)
    with mlflow.start_run() as run:
        LogisticRegression(C=0.5).fit(features, labels)
    found = client.get_run(run.info.run_id).data
    assert found.params["C"] == "0.5" and found.metrics["training_accuracy_score"] > 0.5
    with mlflow.start_run() as run:
        GridSearchCV(LogisticRegression(), {"C": [0.1, 1, 10]}, cv=2).fit(features, labels)
    assert len(mlflow.search_runs(filter_string=f"tags.`mlflow.parentRunId` = '{run.info.run_id}'")) == 3
    mlflow.sklearn.autolog(disable=True)


def traces() -> None:
    @mlflow.trace
    def add(x: int) -> int:
        return x + 1

    add(1)
    mlflow.flush_trace_async_logging()
    (trace,) = mlflow.search_traces(return_type="list")
    assert trace.data.spans[0].outputs == 2


def many_processes_log_to_one_run() -> None:
    run = mlflow.start_run()
    children = []
    for process in range(16):
        child = os.fork()
        if child == 0:
            child_client = MlflowClient()
            for step in range(100):
                now = int(time.time() * 1000)
                child_client.log_batch(run.info.run_id, [Metric(f"{process}.{i}", step, now, step) for i in range(10)])
            os._exit(0)
        children.append(child)
    assert not any(os.waitpid(child, 0)[1] for child in children)
    mlflow.end_run()
    assert len(client.get_run(run.info.run_id).data.metrics) == 160
    assert [m.step for m in client.get_metric_history(run.info.run_id, "15.9")] == list(range(100))


def delete_and_restore() -> None:
    experiment = mlflow.create_experiment("deleted", tags={"a": "b"})
    run = client.create_run(experiment).info.run_id
    client.set_terminated(run, "KILLED")
    assert client.get_run(run).info.status == "KILLED"
    client.delete_run(run)
    assert not client.search_runs([experiment]) and client.search_runs([experiment], run_view_type=ViewType.DELETED_ONLY)
    client.restore_run(run)
    client.rename_experiment(experiment, "renamed")
    assert [r.info.run_id for r in client.search_runs([experiment])] == [run]
    client.delete_experiment(experiment)
    try:
        client.create_run(experiment)
        raise SystemExit("a run was created in a deleted experiment")
    except MlflowException:
        client.restore_experiment(experiment)


mlflow.set_experiment("all")
for part in (
    inputs_figures_and_tables,
    models_and_aliases,
    autologging,
    traces,
    many_processes_log_to_one_run,
    delete_and_restore,
):
    started = time.monotonic()
    part()
    print(f"{part.__name__}: {time.monotonic() - started:.1f} s", flush=True)
print("logged")
