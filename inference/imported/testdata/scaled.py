"""A module whose output is its input times an argument. As a script, it saves a checkpoint: scaled.py FILE."""

import sys

import torch


class Scaled(torch.nn.Linear):
    def __init__(self, scale=1.0):
        super().__init__(1, 1, bias=False)
        self.scale = scale

    def forward(self, x):
        return super().forward(x) * self.scale


if __name__ == "__main__":
    torch.save({"state_dict": {"weight": torch.ones(1, 1)}, "hyper_parameters": {"scale": 3.0}}, sys.argv[1])
