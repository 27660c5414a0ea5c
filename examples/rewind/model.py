"""Predict the fare of a ride from the logarithms of its distance and duration."""

import torch


class Fare(torch.nn.Module):
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.layers = torch.nn.Sequential(torch.nn.Linear(inputs, 16), torch.nn.Tanh(), torch.nn.Linear(16, outputs))

    def forward(self, features: torch.Tensor) -> torch.Tensor:
        return self.layers(features.log())  # A negative value becomes NaN.
