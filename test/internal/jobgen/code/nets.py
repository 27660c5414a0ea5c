"""The module of the generated jobs."""

import torch
from torch import nn


class Net(nn.Module):
    def __init__(self, inputs: int, outputs: int, dropout: float = 0, batch_norm: bool = False) -> None:
        super().__init__()
        norm = nn.BatchNorm1d(2) if batch_norm else nn.Identity()
        # Each record has several values per channel, so that a batch of one can be normalized.
        self.first = nn.Sequential(nn.Linear(inputs, 16), nn.Unflatten(1, (2, 8)), norm, nn.Flatten(), nn.Tanh())
        self.last = nn.Sequential(nn.Dropout(dropout), nn.Linear(16, outputs))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.last(self.first(x))

    def pipeline_stages(self) -> list[nn.Module]:
        return [self.first, self.last]
