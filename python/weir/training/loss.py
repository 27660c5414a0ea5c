"""The training loss."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import torch
from torch.nn import functional

from weir.training.errors import UserError


class Loss:
    """A loss summed over a batch. A custom loss returns the mean, as in `torch.nn`, or one value per record."""

    def __init__(self, custom: Callable[..., Any] | None, classes: int) -> None:
        self.custom = custom if callable(custom) else None
        self.classes = classes
        self.returns_sum = False  # whether the custom loss returns a sum
        self.per_record = False  # whether the custom loss last returned one value per record

    def sum(self, outputs: torch.Tensor, target: torch.Tensor, weights: torch.Tensor | None = None) -> torch.Tensor:
        """Return the summed loss for logits or regression values of shape [records, outputs], with optional record weights."""
        target = target.to(outputs.device)
        single_output = outputs.shape[1] == 1
        if self.classes and not single_output:
            target = target.long()
        elif outputs.dtype is not target.dtype:
            target = target.to(outputs.dtype)  # A single logit needs its binary target as a float.
        if single_output:
            outputs = outputs.squeeze(1)
        if weights is not None:
            losses = self._default(outputs, target, "none") if self.custom is None else self._custom(outputs, target)
            if losses.numel() == 1 and len(outputs) > 1:
                raise UserError(
                    "the data has weights, but the loss function returns one value for the whole batch; "
                    'return one value per record, for example with reduction="none"'
                )
            return (losses.reshape(len(outputs), -1).sum(1) * weights.to(outputs.device)).sum()
        if self.custom is None:
            return self._default(outputs, target, "sum")
        loss = self._custom(outputs, target)
        return loss.sum() if self.per_record else loss.reshape(()) * (1 if self.returns_sum else len(outputs))

    def _default(self, outputs: torch.Tensor, target: torch.Tensor, reduction: str) -> torch.Tensor:
        if not self.classes:
            return functional.mse_loss(outputs, target, reduction=reduction)
        if outputs.dim() == 1:
            return functional.binary_cross_entropy_with_logits(outputs, target, reduction=reduction)
        return functional.cross_entropy(outputs, target, reduction=reduction)

    def _custom(self, outputs: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
        assert self.custom is not None
        loss = self.custom(outputs, target)
        if not isinstance(loss, torch.Tensor):
            raise UserError(f"the loss function returned {type(loss).__name__}; return a tensor")
        self.per_record = loss.numel() != 1
        if self.per_record and loss.shape[0] != len(outputs):
            raise UserError(f"the loss has shape {list(loss.shape)} for {len(outputs)} records; return the mean, or one value per record")
        return loss
