"""The tensors of a gradient request."""

from __future__ import annotations

from weir._task import messages
from weir.training.memory import Regions


class Step:
    """Views of a request's tensors in shared memory. Most requests differ only in their seed, so the views are cached."""

    def __init__(self, request: messages.GradientRequest, regions: Regions) -> None:
        self.parameters = regions.values(request["parameters"])
        self.inputs = [regions.tensor(part) for part in request["inputs"]]
        self.raw = request.get("raw")
        self.target = regions.tensor(request["target"])
        self.weights = regions.tensor(request["weights"]) if "weights" in request else None
        self.groups = regions.tensor(request["groups"]) if "groups" in request else None
        self.result = regions.values(request["result"])
        size = request.get("micro_batch", len(self.target))
        self.micro_batches = [slice(first, first + size) for first in range(0, len(self.target), size)]
        self.early: bool = request.get("early", False)
        # Pairs of embedding rows and the region for their gradient. Masks have no such region.
        wanted = request.get("input_gradients") or []
        self.rows = [
            (part, regions.values(region).view(part.shape)) for part, region in zip(self.inputs[1:], wanted, strict=False) if region
        ]
        for part, _ in self.rows:
            part.requires_grad_()

    def begin(self) -> None:
        """Clear the gradients of the previous step."""
        for part, _ in self.rows:
            part.grad = None

    def end(self) -> None:
        """Write the gradients of the embedding rows."""
        for part, destination in self.rows:
            if part.grad is None:
                destination.zero_()
            else:
                destination.copy_(part.grad)
