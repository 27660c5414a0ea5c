"""Modules whose frozen tensors differ in every process, as if a pretrained model changed between downloads."""

import os

import torch
from torch import nn


class Unseeded(nn.Module):
    """A frozen body with tied weights and an integer buffer, and a trained head."""

    def __init__(self, inputs: int, outputs: int, width: int = 5) -> None:
        super().__init__()
        self.out = nn.Linear(width, outputs)
        torch.manual_seed(int.from_bytes(os.urandom(4), "little"))
        self.body = nn.Sequential(nn.Linear(inputs, width), nn.Linear(width, width), nn.Linear(width, width)).requires_grad_(False)
        self.body[2].weight = self.body[1].weight
        self.register_buffer("order", torch.randint(width, (width,)))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(self.body(x)[:, self.order])


class Mixed(Unseeded):
    """Frozen tensors that float32 cannot hold, and others with few bytes, a transposed layout or no elements."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__(inputs, outputs)
        for name, tensor in {
            "exact": 1 + 1e-12 * torch.rand(inputs, dtype=torch.float64),
            "coarse": torch.rand(inputs).bfloat16(),
            "quantized": torch.randint(-9, 9, (inputs,), dtype=torch.int8),
            "transposed": torch.rand(inputs, inputs).T,
            "empty": torch.zeros(0),
        }.items():
            self.register_parameter(name, nn.Parameter(tensor, requires_grad=False))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return super().forward((x * self.coarse + self.quantized + ((self.exact - 1) * 1e12).float()) @ self.transposed / 9)


class Writes(Unseeded):
    """Modifies its frozen tensors, in a way that PyTorch records and in one that it does not."""

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        self.body[0].weight.mul_(0.5)
        self.body[0].bias.data.add_(1)
        return super().forward(x)
