"""The training loss."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from typing import Any

import torch

from weir.training import labels, tokens
from weir.training.batch import Batch, Outputs, default_loss
from weir.training.errors import UserError
from weir.training.forward import as_matrix

_UNWEIGHTED = (
    "the data has weights, but the loss function returns one value for the whole batch; "
    'return one value per record, for example with reduction="none"'
)


def _takes_batch(function: Callable[..., Any]) -> bool:
    try:
        signature = inspect.signature(function.forward if isinstance(function, torch.nn.Module) else function)
    except ValueError:  # Functions that are implemented in C may have no signature.
        return False
    return list(signature.parameters)[1:2] == ["batch"]


class Loss:
    """A loss summed over a batch. A custom loss returns the mean, as in `torch.nn`, or one value per record.

    With `batches`, a custom loss whose second parameter is named `batch` receives a `Batch`, and may return a dictionary of terms.
    """

    def __init__(self, custom: Callable[..., Any] | None, classes: int, *, batches: bool = False) -> None:
        self.custom = custom if callable(custom) else None
        self.classes = classes
        self.takes_batch = batches and self.custom is not None and _takes_batch(self.custom)
        self.returns_sum = False  # whether the custom loss returns a sum
        self.per_record = False  # whether the custom loss last returned one value per record
        self.reads_groups = False
        self.count = 0  # the number of records, or of tokens, in the last sum
        self.observer: Callable[[Outputs], None] | None = None  # sees the outputs of each sum, with their autograd graph
        if len(labels.current) > 1 and self.custom is not None and not self.takes_batch:
            raise UserError("the data has several labels, but the loss function takes one target; define it as loss(outputs, batch)")

    def sum(
        self, outputs: Outputs, target: torch.Tensor, weights: torch.Tensor | None = None, groups: torch.Tensor | None = None
    ) -> torch.Tensor:
        """Return the summed loss for the result of `raw_forward`, with optional record weights."""
        if labels.unlabeled:
            loss, self.count = tokens.summed(outputs)
            return loss
        self.count = len(target)
        matrix = as_matrix(outputs, len(target))
        if self.observer:
            self.observer(outputs)
        if not isinstance(outputs, Mapping):
            outputs = matrix.squeeze(1)
        target = target.to(matrix.device)
        weights = None if weights is None else weights.to(matrix.device)
        if self.classes and matrix.shape[1] > 1:
            target = target.long()
        elif matrix.dtype is not target.dtype:
            target = target.to(matrix.dtype)  # A single logit needs its binary target as a float.
        if self.takes_batch or len(labels.current) > 1:
            return self._sum_terms(outputs, Batch(target, weights, None if groups is None else groups.to(matrix.device)), weights)
        if self.custom is None:
            losses = default_loss(matrix.squeeze(1), target, self.classes, "sum" if weights is None else "none")
            return losses if weights is None else (losses * weights).sum()
        self.per_record = True
        return self._reduce(self.custom(outputs, target), len(target), weights)

    def _sum_terms(self, outputs: Outputs, batch: Batch, weights: torch.Tensor | None) -> torch.Tensor:
        """Add the terms of a loss. Those that are named after a label are masked, and multiplied by the label's weight."""
        result = batch.losses(outputs) if self.custom is None else self.custom(outputs, batch)
        self.reads_groups |= "groups" in batch.read
        factors = {label.name: label.weight for label in labels.current}
        terms = result if isinstance(result, Mapping) else {"": result}
        if not terms:
            raise UserError("the loss function returned an empty dictionary; return one term per label")
        if unweighted := [name for name, factor in factors.items() if factor != 1 and name not in terms]:
            raise UserError(f"label_weights: the loss function returns no term for {unweighted[0]}; return a dictionary by label")
        self.per_record, parts, unmasked = True, [], set(batch.masks)
        for name, term in terms.items():
            if name in batch.masks and isinstance(term, torch.Tensor) and term.shape[:1] == (len(batch),):
                term = torch.where(batch.masks[name], term.reshape(len(batch), -1).sum(1), 0)
                unmasked.remove(name)
            # A scalar term alongside per-record terms is a regularizer, so record weights do not apply to it.
            is_regularizer = name != "" and name not in factors and isinstance(term, torch.Tensor) and term.dim() == 0
            applied = None if "weights" in batch.read or is_regularizer else weights
            parts.append(self._reduce(term, len(batch), applied) * factors.get(name, 1))
        if "known" not in batch.read and (missing := sorted(name for name in unmasked if not batch.masks[name].all())):
            raise UserError(
                f"the label {missing[0]} is missing in some records, which the loss function would learn as 0; "
                "mask them with batch.known, or return a dictionary with one loss per record for each label"
            )
        return torch.stack(parts).sum()

    def _reduce(self, loss: object, records: int, weights: torch.Tensor | None) -> torch.Tensor:
        if not isinstance(loss, torch.Tensor):
            raise UserError(f"the loss function returned {type(loss).__name__}; return a tensor")
        per_record = loss.numel() != 1
        self.per_record &= per_record
        if per_record and loss.shape[0] != records:
            raise UserError(f"the loss has shape {list(loss.shape)} for {records} records; return the mean, or one value per record")
        if weights is None:
            return loss.sum() if per_record else loss.reshape(()) * (1 if self.returns_sum else records)
        if not per_record and records > 1:
            raise UserError(_UNWEIGHTED + ", or apply batch.weights" * self.takes_batch)
        return (loss.reshape(records, -1).sum(1) * weights).sum()
