"""A head on a frozen body of any size."""

import torch
from torch import nn

WIDTH = 2048  # 16 MiB per layer


class Deep(nn.Module):
    def __init__(self, outputs: int, layers: int) -> None:
        super().__init__()
        self.body = nn.ParameterList(torch.full((WIDTH, WIDTH), (1 + i / layers) / WIDTH) for i in range(layers)).requires_grad_(False)
        self.out = nn.Linear(WIDTH, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        x = x[:, :1].repeat(1, WIDTH)
        for weight in self.body:
            x = torch.tanh(x @ weight)
        return self.out(x)
