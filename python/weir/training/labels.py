"""The labels of the training data, which name a module's outputs. A process has one module, and so one set of labels."""

from __future__ import annotations

from dataclasses import dataclass

from weir._task import messages


@dataclass(frozen=True)
class Label:
    """A column to predict. `classes` is 0 for a number, and `weight` multiplies its loss."""

    name: str
    classes: int
    weight: float = 1.0


current: list[Label] = []
unlabeled = False  # whether the data has no label, so that forward returns the loss


def select(request: messages.DescribeRequest) -> None:
    """Set the labels of this process from a describe request."""
    global unlabeled
    unlabeled = request.get("unlabeled", False)
    several = [Label(**label) for label in request.get("labels", [])]
    current[:] = several or [Label(request.get("label", ""), request["classes"])]
