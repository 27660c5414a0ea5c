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

    def sum(self, outputs: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
        """Return the summed loss for logits or regression values of shape [records, outputs]."""
        target = target.to(outputs.device)
        single_output = outputs.shape[1] == 1
        if self.classes and not single_output:
            target = target.long()
        elif outputs.dtype is not target.dtype:
            target = target.to(outputs.dtype)  # A single logit needs its binary target as a float.
        if single_output:
            outputs = outputs.squeeze(1)
        if self.custom is not None:
            return self._custom_sum(outputs, target)
        if not self.classes:
            return functional.mse_loss(outputs, target, reduction="sum")
        if single_output:
            return functional.binary_cross_entropy_with_logits(outputs, target, reduction="sum")
        return functional.cross_entropy(outputs, target, reduction="sum")

    def _custom_sum(self, outputs: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
        assert self.custom is not None
        loss = self.custom(outputs, target)
        if not isinstance(loss, torch.Tensor):
            raise UserError(f"the loss function returned {type(loss).__name__}; return a tensor")
        self.per_record = loss.numel() != 1
        if not self.per_record:
            return loss.reshape(()) * (1 if self.returns_sum else len(outputs))
        if loss.shape[0] != len(outputs):
            raise UserError(f"the loss has shape {list(loss.shape)} for {len(outputs)} records; return the mean, or one value per record")
        return loss.sum()
