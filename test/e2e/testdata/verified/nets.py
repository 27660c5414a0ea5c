"""Modules with tensors that are not in their state_dict."""

from pathlib import Path

import numpy as np
import torch
import weir
from torch import nn


class Waves(nn.Module):
    """Random Fourier features."""

    def __init__(self, inputs):
        super().__init__()
        self.matrix = torch.randn(inputs, 32) / 2

    def forward(self, x):
        return torch.sin(x @ self.matrix)


class Fourier(nn.Sequential):
    def __init__(self, inputs, outputs):
        super().__init__(Waves(inputs), nn.Linear(32, 8), nn.Linear(8, outputs))

    def pipeline_stages(self):
        return list(self)


class Prepared(Fourier):
    """Has no ONNX graph, and keeps the matrix in an unsaved buffer."""

    def __init__(self, inputs, outputs):
        super().__init__(inputs, outputs)
        self[0].register_buffer("matrix", vars(self[0]).pop("matrix"), persistent=False)

    def prepare(self, records, training):
        return records["features"]


class Unseeded(Fourier):
    def __init__(self, inputs, outputs):
        super().__init__(inputs, outputs)
        self[0].matrix = torch.from_numpy(np.random.default_rng().normal(size=(inputs, 32)) / 2).float()


class UnseededPrepared(Unseeded):
    def prepare(self, records, training):
        return records["features"]


class Listed(nn.Module):
    """Keeps unseeded constants as Python numbers, and uses the hash of a string."""

    def __init__(self, inputs, outputs):
        super().__init__()
        self.waves, self.head = Waves(inputs), nn.Linear(32, outputs)
        # The bounds keep SGD stable for every draw.
        self.shifts = np.random.default_rng().uniform(-0.25, 0.25, size=32).tolist()

    def forward(self, x):
        return self.head(self.waves(x) + torch.tensor(self.shifts)) + hash("word") % 2


class ReadsFile(Prepared):
    def __init__(self, inputs, outputs, path):
        super().__init__(inputs, outputs)
        self[0].matrix *= float(Path(path).read_text())


class Towers(nn.Module):
    def __init__(self, warms_up=False):
        super().__init__()
        self.users, self.items, self.layer = weir.Embedding("user", 4), weir.Embedding("item", 4), nn.Linear(4, 4)
        self.matrix, self.steps, self.warms_up = torch.randn(4, 4), 0, warms_up

    def query(self, x):
        return self.users() @ self.matrix

    def item(self, x):
        self.steps += self.training and self.warms_up
        return self.layer(self.items()) * (1 + self.steps / 10)
