"""What the scripts log for their tests: the hash of each batch, each loss, and the digests of their results."""

import hashlib
import os
from pathlib import Path

import torch

RANK = int(os.environ.get("RANK", "0"))


def digest(tensors):
    values = tensors.values() if isinstance(tensors, dict) else tensors
    return hashlib.sha256(b"".join(t.detach().cpu().double().numpy().tobytes() for t in values)).hexdigest()[:16]


def trace(batch, loss):
    """Append to an output file, which a restart must neither shorten nor duplicate."""
    if RANK == 0:
        with Path("trace.txt").open("a") as file:
            print(digest([batch]), float(loss.detach()), file=file)


def result(**parts):
    if RANK == 0:
        with Path("result.txt").open("w") as file:
            for name, tensors in parts.items():
                print(name, digest(tensors), file=file)


class NoisyPoints(torch.utils.data.Dataset):
    """Two classes of points, with random augmentation."""

    def __init__(self, count, noise):
        self.points = torch.randn(count, 12, generator=torch.Generator().manual_seed(count))
        self.noise = noise

    def __len__(self):
        return len(self.points)

    def __getitem__(self, index):
        point = self.points[index]
        return point + self.noise * torch.randn(12), int(point[0] * point[1] > 0)


def classifier():
    return torch.nn.Sequential(
        torch.nn.Linear(12, 37), torch.nn.BatchNorm1d(37), torch.nn.ReLU(), torch.nn.Dropout(0.2), torch.nn.Linear(37, 2)
    )
