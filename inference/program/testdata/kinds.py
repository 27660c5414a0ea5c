"""Modules that are written differently but must produce the same gradients, and some that use randomness."""

import random

import torch
import weir
from torch import nn
from torch.nn import functional


class Plain(nn.Module):
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.out = nn.Linear(inputs, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(x)


class Lazy(nn.Module):
    def __init__(self, outputs: int) -> None:
        super().__init__()
        self.out = nn.LazyLinear(outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(x)


@weir.model(loss=nn.CrossEntropyLoss())
class Mean(Plain):
    pass


@weir.model(loss=nn.CrossEntropyLoss(reduction="sum"))
class Sum(Plain):
    pass


@weir.model(loss=lambda outputs, target: functional.cross_entropy(outputs, target, reduction="none"))
class Each(Plain):
    pass


class Own(Plain):
    def loss(self, outputs: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
        return functional.cross_entropy(outputs, target)


class Moves(Plain):
    """Reallocates its parameters and gradients in every forward pass."""

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        self.zero_grad()
        self.out.weight.data = self.out.weight.data.clone()
        return self.out(x)


class Normal(nn.Module):
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.a_norm = nn.BatchNorm1d(inputs)
        self.out = nn.Linear(inputs, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(self.a_norm(x))


class Frozen(Plain):
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__(inputs, outputs)
        self.out.bias.requires_grad_(False)


class Logit(nn.Module):
    """Returns only the logit of the second class."""

    def __init__(self, inputs: int) -> None:
        super().__init__()
        self.out = nn.Linear(inputs, 1)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(x).squeeze(1)


class Random(Plain):
    """Uses the random number generators of both PyTorch and Python."""

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(functional.dropout(x, 0.5, self.training)) * (1 + random.random() * self.training)
