"""The network that 'weir drill gpus' trains."""

import torch
from torch import nn

TOKENS, WIDTH = 8, 32


class Network(nn.Module):
    """Uses the common families of kernels: matrix products, convolution, attention, normalization and random numbers."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.embed = nn.Linear(inputs, TOKENS * WIDTH)
        self.convolve = nn.Conv1d(TOKENS, TOKENS, 3, padding=1)
        self.head = nn.Sequential(nn.LayerNorm(WIDTH), nn.Dropout(0.1), nn.Flatten(), nn.Linear(TOKENS * WIDTH, outputs))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        tokens = self.embed(x).view(-1, TOKENS, WIDTH)
        tokens = torch.tanh(self.convolve(tokens)).unsqueeze(1)
        return self.head(tokens + nn.functional.scaled_dot_product_attention(tokens, tokens, tokens))


def random_loss(network: nn.Module, device: torch.device) -> torch.Tensor:
    """Return the loss on a batch from the device's random generator."""
    x = torch.randn(32, 2, device=device)
    return (network(x) - x[:, :1] * x[:, 1:]).square().mean()
