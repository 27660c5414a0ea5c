"""A module whose size matters, and not its result."""

import torch
from torch import nn


class Large(nn.Module):
    """160 MB of trained weights."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.body = nn.Sequential(nn.Linear(inputs, 6325), nn.Tanh(), nn.Linear(6325, 6325), nn.Tanh(), nn.Linear(6325, outputs))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.body(x)
