"""A module that records its calls in the directory for temporary files."""

import os
import tempfile
from pathlib import Path

import torch


class Counted(torch.nn.Module):
    def __init__(self, inputs: int, outputs: int, spare: int = 0) -> None:
        super().__init__()
        self.out = torch.nn.Linear(inputs, outputs)
        self.spare = torch.nn.Parameter(torch.empty(spare)) if spare else None

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        mode = "training" if self.training else "check"  # The job has no validation.
        Path(tempfile.gettempdir(), f"call-{mode}-{os.getpid()}-{int(len(x))}").touch()
        return self.out(x)
