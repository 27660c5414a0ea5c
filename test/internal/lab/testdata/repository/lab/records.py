from pathlib import Path

import torch


class Records(torch.utils.data.Dataset):
    """Random records, which depend on the state of the worker that loads them."""

    def __init__(self, path):
        self.scale = float(Path(path).read_text())

    def __len__(self):
        return 1760

    def __getitem__(self, index):
        x = torch.randn(8) + index / len(self)
        return x, self.scale * x.sum(0, keepdim=True)
