"""The forward pass of a user's module, shared by training, prediction and export."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import torch

from weir.embedding import embeddings, supply_rows
from weir.training import device, labels, tokens
from weir.training.errors import UserError
from weir.training.processing import Records, call


def run_forward(module: torch.nn.Module, features: torch.Tensor | Records, embedded: Sequence[torch.Tensor] = ()) -> torch.Tensor:
    """Return a module's outputs for a batch, with the shape [records, outputs].

    Without a label, they are the summed loss and the tokens of each record.
    """
    if labels.unlabeled:
        alone = (raw_forward(module, features[i : i + 1], [part[i : i + 1] for part in embedded]) for i in range(len(features)))
        return torch.tensor([(loss.item(), count) for loss, count in map(tokens.summed, alone)], dtype=torch.float32)
    return as_matrix(raw_forward(module, features, embedded), len(features))


def raw_forward(module: torch.nn.Module, features: torch.Tensor | Records, embedded: Sequence[torch.Tensor] = ()) -> Any:
    """Return what a module returns for a batch: a tensor, or a dictionary with a tensor for each label.

    `embedded` has the rows of each `weir.Embedding`, sorted by name, each followed by its mask if it has a length.
    """
    features, embedded = device.put(features), device.put(embedded)
    if not embedded:
        return logits_of(call(module, features))
    parts = iter(embedded)
    rows = {name: (next(parts), next(parts) if embedding.length else None) for name, embedding in embeddings(module).items()}
    with supply_rows(rows):
        return logits_of(call(module, features))


def expand_logits(outputs: torch.Tensor, count: int) -> torch.Tensor:
    """Return one logit per class. A binary classifier may return only the logit of the second class."""
    if outputs.shape[1] == 1 and count == 2:
        return torch.cat([torch.zeros_like(outputs), outputs], 1)
    return outputs


def logits_of(outputs: Any) -> Any:
    """Unwrap what a module has returned."""
    return outputs if labels.unlabeled else getattr(outputs, "logits", outputs)  # Hugging Face Transformers models return an object.


def as_matrix(outputs: object, records: int) -> torch.Tensor:
    """Return the result of `raw_forward` with the shape [records, outputs]. Entries that name no label are only for the loss."""
    if not isinstance(outputs, Mapping):
        return _rows(outputs, records)
    columns = []
    for label in labels.current:
        if label.name not in outputs:
            raise UserError(f"forward returned a dictionary with the keys {list(outputs)}; add an entry for the label {label.name!r}")
        columns.append(_rows(outputs[label.name], records))
        if len(labels.current) > 1 and columns[-1].shape[1] != 1:
            raise UserError(f"forward returned {columns[-1].shape[1]} values per record for the label {label.name!r}; return one")
    return torch.cat(columns, 1)


def _rows(outputs: object, records: int) -> torch.Tensor:
    if not isinstance(outputs, torch.Tensor):
        raise UserError(f"forward returned {type(outputs).__name__}; return a single tensor with one row per record")
    if outputs.dim() == 1:
        outputs = outputs.unsqueeze(1)
    if outputs.dim() != 2 or outputs.shape[0] != records:
        raise UserError(f"forward returned shape {list(outputs.shape)} for {records} records; return one row per record")
    return outputs
