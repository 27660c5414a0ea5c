"""Modules that show what the start-up does with them."""

import ctypes

import torch
from torch import nn
from torch.nn import functional

M_MMAP_THRESHOLD = -3


class Narrow(nn.Module):
    """Rejects large batches. Its loss is a sum, and 0 for records of class 0, which come first."""

    def __init__(self, inputs: int, outputs: int, most: int, lazy: bool = False, weighted: bool = False) -> None:
        super().__init__()
        self.out, self.most, self.lazy, self.weighted, self.noise = nn.Linear(inputs, outputs), most, lazy, weighted, None
        self.dropout = nn.Dropout(0.5).eval()  # as from_pretrained leaves it

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        if len(x) > self.most:
            raise ValueError(f"{len(x)} records")
        if self.lazy and self.training and self.noise is None:
            self.noise = torch.rand(())
        return self.out(self.dropout(x if self.noise is None else x * self.noise))

    def loss(self, outputs: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
        if self.weighted:
            return functional.cross_entropy(outputs, target, weight=torch.tensor([1.0, 1.0, 5.0]))
        return (functional.cross_entropy(outputs, target, reduction="none") * (target > 0)).sum()


class Stack(nn.Module):
    """Has 4 MiB of parameters in each layer, the first of which is frozen."""

    def __init__(self, inputs: int, outputs: int, layers: int, reads: bool = False, loads: bool = False) -> None:
        super().__init__()
        # glibc maps the tensors of a large model separately. Ours would fragment its heap, which adds to the peak by chance.
        if mallopt := getattr(ctypes.CDLL(None), "mallopt", None):
            mallopt(M_MMAP_THRESHOLD, 1 << 20)
        self.layers = nn.Sequential(*(nn.Linear(1024, 1024, bias=False, device="meta" if loads else None) for _ in range(layers)))
        if loads:  # as from_pretrained does
            for layer in self.layers:
                layer.weight = nn.Parameter(torch.ones(1024, 1024))
                assert layer.weight.is_cpu
        self.layers[0].requires_grad_(False)
        self.inputs, self.outputs = inputs, outputs
        if reads:
            float(self.layers[-1].weight[0, 0].detach())

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        x = functional.pad(x, (0, 1024 - self.inputs))
        for layer in self.layers:
            x = layer(x).tanh()
        return x[:, : self.outputs]
