"""The modules that the recorded releases train."""

import json

import torch
import weir
from torch import nn


class Plain(nn.Module):
    def __init__(self, inputs, outputs):
        super().__init__()
        self.layers = nn.Sequential(nn.Linear(inputs, 3), nn.BatchNorm1d(3), nn.Tanh(), nn.Linear(3, outputs))

    def forward(self, x):
        return self.layers(x)


class Frozen(Plain):
    def __init__(self, inputs, outputs):
        super().__init__(inputs, outputs)
        self.layers[0].requires_grad_(False)


class Embedded(nn.Module):
    """It has embeddings of two widths, and weighs the values of a list by their positions."""

    def __init__(self, inputs, outputs):
        super().__init__()
        self.city = weir.Embedding("city", 2)
        self.genres = weir.Embedding("genres", 3, length=4)
        self.out = nn.Linear(inputs + 2 + 12, outputs)

    def forward(self, x):
        return self.out(torch.cat([x, self.city(), self.genres().flatten(1)], 1))


class Text(nn.Module):
    def __init__(self, inputs, outputs):
        super().__init__()
        self.out = nn.Linear(2, outputs)

    def prepare(self, records, training):
        texts = [json.dumps(message, sort_keys=True) for message in records["message"]]
        return torch.tensor([[len(text) / 10, text.count('"') / 2] for text in texts])

    def forward(self, x):
        return self.out(x)

    def finish(self, outputs):
        return outputs * 2


class Staged(nn.Module):
    """Its stages run in another order than that of its attributes."""

    def __init__(self, inputs, outputs):
        super().__init__()
        self.last = nn.Linear(3, outputs)
        self.middle = nn.Sequential(nn.Linear(3, 3), nn.Tanh())
        self.first = nn.Linear(inputs, 3)

    def pipeline_stages(self):
        return [self.first, self.middle, self.last]


class Tied(Staged):
    def __init__(self, inputs, outputs):
        super().__init__(inputs, outputs)
        self.middle[0].weight = self.first.weight
        self.last.weight.requires_grad_(False)


class Wide(nn.Module):
    """Its table is large enough for row files, but compresses well: only one value of a few rows ever leaves zero."""

    def __init__(self, inputs, outputs):
        super().__init__()
        self.item = weir.Embedding("item", 1024)
        nn.init.zeros_(self.item.weight)
        self.bias = nn.Parameter(torch.zeros(1))

    def forward(self, x):
        return self.item()[:, :1] * x + self.bias
