"""The module of weir bench cpu. Like a module on a GPU, it leaves the host's CPU to Weir."""

import time

import torch

VALUES = 16_000_000  # as in cpu.go


class Sleeper(torch.nn.Linear):
    constant: torch.Tensor

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__(inputs, outputs)
        self.large = torch.nn.Parameter(torch.zeros(VALUES))
        self.register_buffer("constant", torch.full((VALUES,), 0.01), persistent=False)

    def prepare(self, records: dict[str, torch.Tensor], training: bool) -> torch.Tensor:
        return records["features"]

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        time.sleep(0.05)
        self.large.grad = self.constant
        return super().forward(x)
