"""The module of the generated jobs."""

import torch
import weir
from torch import nn


class Net(nn.Module):
    def __init__(self, inputs: int, outputs: int, dropout: float = 0, batch_norm: bool = False, embeds: bool = False) -> None:
        super().__init__()
        norm = nn.BatchNorm1d(2) if batch_norm else nn.Identity()
        # Each record has several values per channel, so that a batch of one can be normalized.
        self.first = nn.Sequential(nn.Linear(inputs, 16), nn.Unflatten(1, (2, 8)), norm, nn.Flatten(), nn.Tanh())
        self.last = nn.Sequential(nn.Dropout(dropout), nn.Linear(16, outputs))
        # Two tables of one column, and a frozen one.
        self.deep = nn.ModuleList([weir.Embedding("item", 16), weir.Embedding("user", 16).requires_grad_(False)] if embeds else [])
        self.wide = nn.ModuleList([weir.Embedding("item", 1)] if embeds else [])

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.last(self.first(x) + sum(table() for table in self.deep)) + sum(table() for table in self.wide)

    def pipeline_stages(self) -> list[nn.Module]:
        return [self.first, self.last]
