"""Turn the logits of a classifier into its outputs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import torch

from weir._task import messages
from weir.runtime import Array


class Head:
    def __init__(self, config: Any) -> None:
        names = [str(config.id2label[i]) for i in range(config.num_labels)]
        counts = Counter(names)  # ImageNet has two classes named crane, which would be one key in JSON.
        self.labels = np.array([f"{name} ({i})" if counts[name] > 1 else name for i, name in enumerate(names)], object)
        self._is_regression = config.problem_type == "regression"
        self._has_classes = not self._is_regression and config.problem_type != "multi_label_classification" and len(names) > 1
        self.notes: list[str] = []
        if len(names) == 1 and config.problem_type is None:
            self.notes.append(
                "the prediction is the sigmoid of the model's one output, as in the pipeline of Transformers; "
                'for the value itself, set "problem_type": "regression" in config.json, and push the model again'
            )

    def describe(self) -> messages.LoadResponse:
        if len(self.labels) == 1:
            return {"outputs": [{"name": "prediction", "datatype": "FP32"}]}
        scores = "probabilities" if self._has_classes else "scores"
        return {
            "outputs": [{"name": "label", "datatype": "BYTES"}, {"name": scores, "datatype": "FP32"}],
            "classes": list(self.labels) if self._has_classes else [],
        }

    def outputs(self, logits: torch.Tensor) -> list[Array]:
        if not self._is_regression:
            logits = logits.softmax(1) if self._has_classes else logits.sigmoid()
        scores = logits.numpy()
        return [scores[:, 0]] if len(self.labels) == 1 else [self.labels[scores.argmax(1)], scores]


def scores_of(results: Sequence[Mapping[str, Any]]) -> list[float]:
    """Return the scores that a pipeline gives for one record, in the order of the classes."""
    return [result["score"] for result in sorted(results, key=lambda result: int(result["label"]))]
