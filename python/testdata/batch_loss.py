"""Check the masks and weights of losses over several labels against values computed by hand."""

import math

import torch
from weir.training import labels
from weir.training.errors import UserError
from weir.training.loss import Loss

labels.select({"labels": [{"name": "click", "classes": 2}, {"name": "seconds", "classes": 0}]})
outputs = {"click": torch.zeros(2), "seconds": torch.tensor([1.0, 5.0])}
target, weights = torch.tensor([[1.0, 3.0], [0.0, math.nan]]), torch.tensor([2.0, 3.0])


def total(custom):
    return float(Loss(custom, 0, batches=True).sum(outputs, target, weights))


def unmasked(outputs, batch):
    return {**batch.losses(outputs), "seconds": (outputs["seconds"] - batch.labels["seconds"]) ** 2}


def applies_weights(outputs, batch):
    return sum(batch.losses(outputs).values()) * batch.weights


for custom in (None, unmasked, applies_weights):
    assert math.isclose(total(custom), 5 * math.log(2) + 2 * 4, rel_tol=1e-6), custom

for custom, message in (
    (lambda outputs, batch: (outputs["seconds"] - batch.labels["seconds"]) ** 2, "would learn as 0"),
    (lambda outputs, batch: sum(batch.losses(outputs).values()).mean(), "apply batch.weights"),
    (lambda outputs, target: outputs["click"], "loss(outputs, batch)"),
):
    try:
        total(custom)
    except UserError as error:
        assert message in str(error), error
    else:
        raise AssertionError(message)
