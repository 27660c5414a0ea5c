"""The tensors of a gradient request."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from weir.training.memory import Places
from weir.training.values import Values


class Step:
    """Views of a request's tensors in shared memory. Most requests differ only in their seed, so the views are cached."""

    def __init__(self, request: Mapping[str, Any], places: Places, values: Values) -> None:
        self.parameters = places.values(request["parameters"])
        self.inputs = [places.tensor(part) for part in request["inputs"]]
        self.target = places.tensor(request["target"])
        self.result = values.split(places.values(request["result"]))
        # Pairs of embedding rows and the region for their gradient. Masks have no such region.
        wanted = request.get("input_gradients") or []
        self.rows = [(part, places.values(place).view(part.shape)) for part, place in zip(self.inputs[1:], wanted, strict=False) if place]
        for part, _ in self.rows:
            part.requires_grad_()

    def begin(self) -> None:
        """Clear the gradients of the previous step."""
        for part, _ in self.rows:
            part.grad = None

    def end(self) -> None:
        """Write the gradients of the embedding rows."""
        for part, to in self.rows:
            to.zero_() if part.grad is None else to.copy_(part.grad)
