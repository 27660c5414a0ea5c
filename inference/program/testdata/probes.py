"""Modules that work only on realistic inputs, and losses that depend on their forward pass."""

import torch
from torch import nn
from torch.nn import functional


class Tokens(nn.Module):
    """Its features are token ids from 1 to 29."""

    def __init__(self, outputs: int) -> None:
        super().__init__()
        self.rows, self.out = nn.Embedding(29, 4), nn.LazyLinear(outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(self.rows(x.long() - 1).sum(1))


class Weighted(nn.Module):
    """The first feature is the weight of a record."""

    def __init__(self, inputs: int, outputs: int, reduction: str, training_only: bool = False) -> None:
        super().__init__()
        self.out, self.reduction, self.training_only = nn.Linear(inputs, outputs), reduction, training_only

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        if self.training or not self.training_only:
            self.weights = x[:, 0].clone()
        return self.out(x)

    def loss(self, outputs: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
        losses = functional.cross_entropy(outputs, target, reduction="none") * self.weights
        return losses if self.reduction == "none" else getattr(losses, self.reduction)()


class Contrastive(nn.Module):
    """The other records of a batch are its negatives, so its loss is neither a mean nor a sum of independent terms."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.out = nn.Linear(inputs, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(x / 30)

    def loss(self, outputs: torch.Tensor, _target: torch.Tensor) -> torch.Tensor:
        return functional.cross_entropy(outputs @ outputs.T, torch.arange(len(outputs)))


class Normalized(nn.Module):
    """Its loss has a batch-dependent denominator, unless it has the recommended form."""

    def __init__(self, inputs: int, outputs: int, form: str) -> None:
        super().__init__()
        self.out, self.form = nn.Linear(inputs, outputs), form
        nn.init.zeros_(self.out.weight)  # All records have the same loss at first.
        nn.init.zeros_(self.out.bias)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(x)

    def loss(self, outputs: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
        names = {"cross_entropy": functional.cross_entropy, "weight": torch.tensor([1.0, 20.0, 3.0])}
        return eval(self.form, names, {"outputs": outputs, "target": target})


class Indexed(nn.Module):
    """Looks up the rows that an expression computes from the features."""

    def __init__(self, outputs: int, ids: str, lazy: bool = False) -> None:
        super().__init__()
        self.ids, self.rows = ids, nn.Embedding(30, 4)
        self.out = nn.LazyLinear(outputs) if lazy else nn.Linear(4, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(self.rows(eval(self.ids, {"torch": torch, "x": x})).sum(1))
