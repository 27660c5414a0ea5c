"""A linear probe on a frozen body that differs in every process, as if a pretrained model changed between downloads."""

import os
from pathlib import Path

import torch
from torch import nn
from weir import gpu


class Probe(nn.Module):
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.norm, self.out = nn.BatchNorm1d(8), nn.Linear(8, outputs)
        self.body = nn.Linear(inputs, 8).requires_grad_(False)
        self.body.weight.uniform_(generator=torch.Generator().manual_seed(os.getpid()))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(nn.functional.dropout(self.norm(self.body(x)), 0.2, self.training))


def stand_in(name: str, **_: bool) -> torch.device:
    """Record the GPU that a worker assigned, and return the device that copies like one."""
    Path(os.environ["TMPDIR"], name).touch(exist_ok=False)
    return torch.device("cpu")


if Path(os.environ["TMPDIR"], "stand-in").exists():
    gpu.problem, gpu.select = lambda _: "", stand_in
