"""Seed all random number generators that a model may use."""

from __future__ import annotations

import sys
from typing import Any

import torch

from weir.training import device


def seed_all(seed: int) -> None:
    """Seed PyTorch, NumPy and `random`."""
    seed_torch(seed)
    if random := sys.modules.get("random"):
        random.seed(seed)
    if numpy := sys.modules.get("numpy"):
        numpy.random.seed(seed & 0xFFFFFFFF)


def seed_torch(seed: int) -> None:
    """Seed PyTorch's generators of the CPU and the GPU in use. `torch.manual_seed` probes for other devices, which is 100 times slower."""
    torch.default_generator.manual_seed(seed)
    if device.current is not None and device.current.type == "cuda":
        torch.cuda.manual_seed(seed)


def other_generator_states() -> list[Any]:
    """Return the state of the NumPy and `random` generators, to detect whether a model uses them."""
    random, numpy = sys.modules.get("random"), sys.modules.get("numpy")
    return [random and random.getstate(), numpy and [str(part) for part in numpy.random.get_state()]]
