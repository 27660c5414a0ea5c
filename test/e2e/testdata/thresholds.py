"""Follow decision thresholds from their step to reports, tables, serving and ONNX. The argument is the weir binary."""

import json
import subprocess
import sys

import lightgbm
import numpy as np
import onnxruntime
import pandas
import weir
from sklearn import metrics

HEAD = """
apiVersion: weir/v1
kind: Workflow
name: churn
inputs: {table: {type: file}}
steps:
  split:
    operator: split
    with: {data: "${inputs.table}", label: churn, classes: ["no", "yes"], weight: cost, ignore: [id], validation: 0.3}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: adam, learning_rate: 0.1}, epochs: 5}}
"""
STEPS = """
  choose_NAME: {operator: decision_threshold, with: {data: "${steps.split.validation}", model: "MODEL", min_recall: 0.9}}
  evaluate_NAME: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.choose_NAME.model}"}}
  export_NAME: {operator: export, with: {model: "${steps.choose_NAME.model}", name: NAME}}
  predict_NAME: {operator: predict, with: {data: "${steps.split.test}", model: "${steps.export_NAME.model}"}}
  deploy_NAME: {operator: deploy, with: {model: "${steps.export_NAME.model}"}}
"""
MODELS = {"native": "${steps.train.model}", "imported": "trees@1"}
COLUMNS = ["visits", "noise"]


def cli(*arguments):
    return subprocess.run([sys.argv[1], *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout


def check_report(report, scored):
    y, labels, p, w = scored.churn == "yes", scored.prediction == "yes", scored.probability_yes, scored.cost
    for name, function, predicted in [
        ("accuracy", metrics.accuracy_score, labels),
        ("precision", metrics.precision_score, labels),
        ("recall", metrics.recall_score, labels),
        ("auc", metrics.roc_auc_score, p),
        ("average_precision", metrics.average_precision_score, p),
        ("log_loss", metrics.log_loss, p),
    ]:
        np.testing.assert_allclose(report["metrics"][name], function(y, predicted, sample_weight=w), rtol=1e-5, err_msg=name)
    np.testing.assert_allclose(report["confusion"]["counts"], metrics.confusion_matrix(y, labels, sample_weight=w))
    assert [c["column"] for c in report["importance"]["columns"]] == COLUMNS


random = np.random.default_rng(1)
table = pandas.DataFrame({"id": range(1000), "visits": random.normal(size=1000).round(2), "noise": random.random(1000).round(2)})
table["cost"] = random.integers(1, 4, 1000) / 2
table["churn"] = np.where(2 * table.visits + random.logistic(size=1000) > 2, "yes", "no")
table.to_csv("table.csv", index=False)
booster = lightgbm.train(
    {"objective": "binary", "num_leaves": 4, "verbose": -1}, lightgbm.Dataset(table[COLUMNS], table.churn == "yes"), 20
)
booster.save_model("model.txt")
cli("model", "push", "trees", "model.txt", "--label", "churn", "--classes", "no,yes")
workflow = HEAD + "".join(STEPS.replace("NAME", name).replace("MODEL", model) for name, model in MODELS.items())
run = weir.submit(workflow, table="table.csv").wait(quiet=True)

for name in MODELS:
    report, scored = weir.evaluation(name), run.frame(f"predict_{name}.table")
    assert report == run.evaluation(f"evaluate_{name}")
    labels = list(np.where(scored.probability_yes >= report["threshold"]["value"], "yes", "no"))
    assert labels.count("yes") > (scored.probability_yes > 0.5).sum(), "the threshold must make a difference"
    assert list(scored.prediction) == labels
    check_report(report, scored)
    assert weir.predict(name, scored[COLUMNS])["label"] == labels

    scored[COLUMNS].to_csv("records.csv", index=False)
    served = json.loads(cli("predict", name, "--file", "records.csv", "-o", "json"))
    np.testing.assert_allclose(
        served["probabilities"], scored.probability_yes.where(scored.prediction == "yes", scored.probability_no), 1e-5
    )

    cli("model", "pull", name, name, "--format", "onnx")
    inputs = {"features": scored[COLUMNS].to_numpy(np.float32)} if name == "native" else {c: scored[c].to_numpy() for c in COLUMNS}
    assert list(onnxruntime.InferenceSession(f"{name}/model.onnx").run(["label"], inputs)[0]) == labels

assert "confusion matrix" in cli("run", "show")
assert "DIFFERENCE" in cli("model", "compare", "native", "imported")
again = json.loads(cli("model", "evaluate", "imported", "--data", "table.csv", "-o", "json"))
assert again["data"]["records"] == len(table)
assert again == weir.evaluation("imported") == weir.evaluate("imported", "table.csv")
