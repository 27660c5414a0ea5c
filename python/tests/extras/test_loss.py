"""Check the masks and weights of losses over several labels against values computed by hand."""

import math
import re

import pytest
import torch
from weir.training import labels
from weir.training.errors import UserError
from weir.training.loss import Loss

outputs = {"click": torch.zeros(2), "seconds": torch.tensor([1.0, 5.0])}
target, weights = torch.tensor([[1.0, 3.0], [0.0, math.nan]]), torch.tensor([2.0, 3.0])


def total(custom):
    return float(Loss(custom, 0, batches=True).sum(outputs, target, weights))


def unmasked(outputs, batch):
    return {**batch.losses(outputs), "seconds": (outputs["seconds"] - batch.labels["seconds"]) ** 2}


def applies_weights(outputs, batch):
    return sum(batch.losses(outputs).values()) * batch.weights


@pytest.fixture(autouse=True)
def two_labels(monkeypatch):
    monkeypatch.setattr(labels, "current", [])
    labels.select({"labels": [{"name": "click", "classes": 2}, {"name": "seconds", "classes": 0}]})


@pytest.mark.parametrize("custom", [None, unmasked, applies_weights])
def test_missing_labels_are_masked_and_weights_apply_once(custom):
    assert math.isclose(total(custom), 5 * math.log(2) + 2 * 4, rel_tol=1e-6)


@pytest.mark.parametrize(
    ("custom", "message"),
    [
        (lambda outputs, batch: (outputs["seconds"] - batch.labels["seconds"]) ** 2, "would learn as 0"),
        (lambda outputs, batch: sum(batch.losses(outputs).values()).mean(), "apply batch.weights"),
        (lambda outputs, target: outputs["click"], "loss(outputs, batch)"),
    ],
)
def test_wrong_losses_are_refused(custom, message):
    with pytest.raises(UserError, match=re.escape(message)):
        total(custom)
