"""Check weighted training against PyTorch, and column roles through the Python API."""

from pathlib import Path

import numpy as np
import pandas as pd
import torch
import weir
from torch.nn import functional

WORKFLOW = """
apiVersion: weir/v1
kind: Workflow
name: weights
inputs: {data: {type: file}}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", holdout: 0, normalize: none, weight: w, group: g, %s}
  train:
    operator: train
    with: {data: "${steps.split.train}", model: %s, optimizer: {name: sgd, learning_rate: 0.1}, replicas: 4, batch: 24, epochs: 20}
  predict:
    operator: predict
    with: {data: "${inputs.data}", model: "${steps.train.model}", columns: [g]}
"""
MODULES = """
import torch

class Linear(torch.nn.Linear):
    def __init__(self, inputs, outputs):
        super().__init__(inputs, outputs)
        torch.nn.init.zeros_(self.weight), torch.nn.init.zeros_(self.bias)

class PerRecord(Linear):
    loss = staticmethod(lambda outputs, target: (outputs - target) ** 2)

class Mean(Linear):
    loss = staticmethod(torch.nn.functional.mse_loss)
"""
NUMBER, CLASSES = "label: y, predict: number, ignore: [c]", "label: c, ignore: [y]"

random = np.random.default_rng(0)
table = pd.DataFrame(random.normal(size=(96, 2)), columns=["a", "b"])
table = table.assign(y=table.a**2 + table.b, c=np.digitize(table.a, [-0.5, 0.5]), w=np.exp(table.a) / 2, g=np.arange(96) // 4)
table.to_csv("table.csv", index=False)
Path("modules.py").write_text(MODULES)
x, y, w = (torch.tensor(table[columns].to_numpy(), dtype=torch.float32) for columns in (["a", "b"], "y", "w"))
classes = torch.tensor(table.c.to_numpy())


def submit(split, model):
    Path("workflow.yaml").write_text(WORKFLOW % (split, model))
    return weir.submit("workflow.yaml", {"data": "table.csv"}).wait(quiet=True)


def reference(bias):
    """Return the predictions of a linear model after weighted full-batch gradient descent."""
    weight, bias = torch.zeros(2, len(bias), requires_grad=True), bias.clone().requires_grad_()
    optimizer = torch.optim.SGD([weight, bias], lr=0.1)
    for _ in range(20):
        outputs = x @ weight + bias
        losses = (outputs[:, 0] - y) ** 2 if len(bias) == 1 else functional.cross_entropy(outputs, classes, reduction="none")
        optimizer.zero_grad()
        (losses * w).mean().backward()
        optimizer.step()
    outputs = (x @ weight + bias).detach()
    return outputs if len(bias) == 1 else outputs.softmax(1)


priors = (torch.bincount(classes, w) / w.mean() + 1).log()
for split, model, bias in [
    (NUMBER, "{}", torch.zeros(1)),
    (CLASSES, "{}", priors),
    (NUMBER, '{class: "modules:PerRecord"}', torch.zeros(1)),
    (CLASSES, '{class: "modules:Linear"}', torch.zeros(3)),
]:
    predicted = submit(split, model).frame("predict.table").to_numpy(float)[:, -len(bias) :]
    error = np.abs(predicted - reference(bias).numpy()).max()
    print(f"{split}, {model}: largest difference {error:.1e}")
    assert error < 1e-5

try:
    submit(NUMBER, '{class: "modules:Mean"}')
    raise AssertionError("a mean loss was accepted")
except weir.RunFailed as error:
    assert "return one value per record" in str(error), error

run = weir.train(table.drop(columns="y"), label="c", weight="w", group="g", stratify=True, epochs=2).wait(quiet=True)
schema = run["split.train"]["schema"]
assert (schema["weight"], schema["group"], schema.get("categories")) == ("w", "g", None), schema
assert run["split.test"]["selection"]["stratify"]
assert not set(run.frame("split.train").g) & set(run.frame("split.test").g)
