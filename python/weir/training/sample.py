"""Training records with which a module is initialized, checked and exported.

Synthetic features are not enough, because a module may expect token IDs, positive weights or one-hot columns.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import Any

import torch

from weir._task import messages
from weir.embedding import Embedding
from weir.training.processing import Records

_MIN_RECORDS = 3  # Batch norm needs several, and a size of 1 hides shape errors.


class Sample:
    """The first records of the training data, repeated if there are too few.

    A module may not have the memory for more than `limit` of them at a time.
    """

    def __init__(self, request: messages.Data, *, prepares: bool = False) -> None:
        sample = request["sample"]
        records = torch.arange(max(sample["records"], _MIN_RECORDS)) % sample["records"]
        self.limit: int = sample.get("limit") or 2 * len(records)
        features = torch.tensor(sample.get("features", []), dtype=torch.float32)
        features = features.reshape(sample["records"], request["features"])
        raw = [base64.b64decode(value) for value in sample.get("raw", [])]
        self.features = (Records.of(features, request.get("raw", []), raw, is_sample=True) if prepares else features)[records]
        if request["classes"]:
            self.target = torch.tensor(sample["labels"], dtype=torch.int32)[records]
        else:
            targets = torch.tensor(sample["targets"], dtype=torch.float32)
            targets[sample.get("missing", [])] = torch.nan
            self.target = targets.reshape(sample["records"], -1).squeeze(1)[records]

    def inputs(self, embeddings: Mapping[str, Embedding], records: int | None = None) -> list[Any]:
        """Return a module's inputs for the given number of records, by default as many as the limit allows."""
        return _with_embeddings(self.features[: records or self.limit].clone(), embeddings, torch.Generator().manual_seed(1))


def lazy_inputs(request: messages.DescribeRequest, sample: Sample | None, embeddings: Mapping[str, Embedding]) -> list[Any]:
    """Return the inputs from which lazy layers infer their sizes."""
    features = torch.zeros(_MIN_RECORDS, request["features"]) if sample is None else sample.features[:_MIN_RECORDS].clone()
    return _with_embeddings(features, embeddings, torch.Generator().manual_seed(1))


def _with_embeddings(features: torch.Tensor | Records, embeddings: Mapping[str, Embedding], generator: torch.Generator) -> list[Any]:
    """Append random rows for each embedding, and a mask for lists. Rows are learned, so any values are valid."""
    inputs = [features]
    for embedding in embeddings.values():
        length = [embedding.length] if embedding.length else []
        inputs.append(torch.randn(len(features), *length, embedding.dimension, generator=generator))
        inputs += [torch.ones(len(features), embedding.length)] if embedding.length else []
    return inputs
