"""A regression with more weights than records, which a high learning rate overfits within a few epochs."""

import torch

_generator = torch.Generator().manual_seed(6)
_truth = torch.randn(24, generator=_generator) * torch.linspace(1, 0, 24) ** 4


def _records(count, noise):
    x = torch.randn(count, 24, generator=_generator)
    return x, x @ _truth + noise * torch.randn(count, generator=_generator)


TRAIN, VALIDATION = _records(24, 1.5), _records(64, 0.0)
