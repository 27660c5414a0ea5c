"""The argument of a custom `loss(outputs, batch)`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeAlias

import torch
from torch.nn import functional

from weir.training import labels
from weir.training.errors import UserError

Outputs: TypeAlias = torch.Tensor | Mapping[str, torch.Tensor]


def default_loss(outputs: torch.Tensor, target: torch.Tensor, classes: int, reduction: str) -> torch.Tensor:
    """Return the squared error or the cross-entropy. A single output has the shape [records]."""
    if not classes:
        return functional.mse_loss(outputs, target, reduction=reduction)
    if outputs.dim() == 1:
        return functional.binary_cross_entropy_with_logits(outputs, target, reduction=reduction)
    return functional.cross_entropy(outputs, target, reduction=reduction)


class Batch:
    """The labels, weights and groups of the records that `forward` has just seen.

    It records which of them the loss reads, so that weights are applied once and a missing label is never learned as 0.
    """

    def __init__(self, target: torch.Tensor, weights: torch.Tensor | None, groups: torch.Tensor | None) -> None:
        columns = target.reshape(len(target), -1).unbind(1)
        self.masks = {label.name: column == column for label, column in zip(labels.current, columns, strict=True)}
        self.labels = {label.name: column.nan_to_num(0) for label, column in zip(labels.current, columns, strict=True)}
        self._weights, self._groups, self._target = weights, groups, target
        self.read: set[str] = set()

    def __len__(self) -> int:
        return len(self._target)

    @property
    def known(self) -> dict[str, torch.Tensor]:
        """For each label, whether each record has it. A missing label is 0 in `labels`."""
        self.read.add("known")
        return self.masks

    @property
    def weights(self) -> torch.Tensor:
        """The weight of each record. A loss that reads them must also apply them."""
        self.read.add("weights")
        return torch.ones(len(self), device=self._target.device) if self._weights is None else self._weights.clone()

    @property
    def groups(self) -> torch.Tensor:
        """An integer for each record, which is equal within a group."""
        if self._groups is None:
            raise UserError("the loss reads batch.groups, but the data has no groups; set 'group' in the split step")
        self.read.add("groups")
        return self._groups.clone()

    def losses(self, outputs: Outputs) -> dict[str, torch.Tensor]:
        """Return the default loss of each label and record, without weights. It is 0 where the label is missing."""
        losses = {}
        for i, label in enumerate(labels.current):
            part = outputs[label.name] if isinstance(outputs, Mapping) else outputs[:, i] if len(labels.current) > 1 else outputs
            part, target = part.reshape(len(self), -1).squeeze(1), self.labels[label.name]
            loss = default_loss(part, target.long() if part.dim() > 1 else target.to(part.dtype), label.classes, "none")
            losses[label.name] = torch.where(self.masks[label.name], loss, 0)
        self.read.add("known")
        return losses
