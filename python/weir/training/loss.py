"""The training loss."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import torch
from torch.nn import functional

from weir.training.faults import Fault


class Loss:
    """A loss summed over a batch. A custom loss returns the mean, as in `torch.nn`, or one value per record."""

    def __init__(self, own: Callable[..., Any] | None, classes: int) -> None:
        self.own = own if callable(own) else None
        self.classes = classes
        self.adds = False  # whether the custom loss returns a sum
        self.per_record = False  # whether the custom loss last returned one value per record

    def sum(self, outputs: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
        """Return the summed loss for logits or regression values of shape [records, outputs]."""
        one = outputs.shape[1] == 1
        if self.classes and not one:
            target = target.long()
        elif outputs.dtype is not target.dtype:
            target = target.to(outputs.dtype)  # A single logit needs its binary target as a float.
        if one:
            outputs = outputs.squeeze(1)
        if self.own is not None:
            return self._own(outputs, target)
        if not self.classes:
            return functional.mse_loss(outputs, target, reduction="sum")
        if one:
            return functional.binary_cross_entropy_with_logits(outputs, target, reduction="sum")
        return functional.cross_entropy(outputs, target, reduction="sum")

    def _own(self, outputs: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
        assert self.own is not None
        loss = self.own(outputs, target)
        if not isinstance(loss, torch.Tensor):
            raise Fault(f"the loss function returned {type(loss).__name__}; return a tensor")
        self.per_record = loss.numel() != 1
        if not self.per_record:
            return loss.reshape(()) * (1 if self.adds else len(outputs))
        if loss.shape[0] != len(outputs):
            raise Fault(f"the loss has shape {list(loss.shape)} for {len(outputs)} records; return the mean, or one value per record")
        return loss.sum()
