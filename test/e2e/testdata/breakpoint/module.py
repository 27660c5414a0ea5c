"""A module with an embedding and frozen weights, which fails on record 79."""

import torch
import weir
from state import log, state


class Net(torch.nn.Module):
    def __init__(self, raises: bool) -> None:
        super().__init__()
        self.raises = raises
        self.city = weir.Embedding("city", 2)
        self.frozen = torch.nn.Linear(3, 3).requires_grad_(False)
        self.out = torch.nn.Linear(3, 1)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        if self.training and len(x) == 2 and x[0, 0] == 78:  # Each step has two records for each of two replicas.
            log(20, 1, state(self, x, self.city()))
            if self.raises:
                raise ValueError("a bad batch")
        return self.out(self.frozen(torch.cat([(78.5 - x).log(), self.city()], 1)))
