"""Modules for the stand-in for CUDA."""

import functools
import os

import torch
from torch import nn


@functools.cache
def announce(device: torch.device) -> None:
    print(f"process {os.getpid()} computes on {device}")


class Prepared(nn.Sequential):
    """Its prepare method leaves it without an ONNX graph."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__(nn.Linear(inputs, 16), nn.Dropout(0.1), nn.Linear(16, outputs))

    def prepare(self, records: dict[str, torch.Tensor], training: bool) -> torch.Tensor:
        announce(self[0].weight.device)
        return records["features"]

    def pipeline_stages(self) -> list[nn.Module]:
        return list(self)


class OnlyCPU(Prepared):
    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return super().forward(x + torch.ones(x.shape))
