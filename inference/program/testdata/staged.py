"""Modules that name their stages."""

import copy

import torch
from torch import nn


class Fork(nn.Module):
    def __init__(self, inputs):
        super().__init__()
        self.linear = nn.Linear(inputs, 137)

    def forward(self, x):
        hidden = self.linear(x)
        return {"hidden": hidden.t(), "rest": [hidden, hidden > 0, None, 0.5, hidden.sum(1), torch.empty(0)]}


class Middle(nn.Module):
    def __init__(self):
        super().__init__()
        self.layers = nn.Sequential(nn.ReLU(inplace=True), nn.Linear(137, 137), nn.Dropout(0.3))
        self.register_buffer("order", torch.randperm(137))

    def forward(self, hidden, rest):
        skipped, mask, _, factor, _unused, _empty = rest
        return self.layers(hidden.t())[:, self.order] + skipped * mask * factor


class Net(nn.Module):
    def __init__(self, inputs, outputs, flaw=""):
        super().__init__()
        self.flaw = flaw
        self.second, self.first, self.frozen = Middle(), Fork(inputs), copy.deepcopy(nn.Linear(137, 137)).requires_grad_(False)
        self.last = nn.Linear(137, outputs)
        if flaw == "tied":
            self.frozen.weight = self.second.layers[1].weight
        elif flaw == "batch norm":
            self.frozen = nn.BatchNorm1d(137)
        elif flaw == "lazy":
            self.last = nn.LazyLinear(outputs)
        elif flaw == "reads values":
            self.scale = self.last.weight.abs().max().item()
        elif flaw == "derived buffer":
            self.last.register_buffer("scale", self.last.weight.detach().abs(), persistent=False)
        elif flaw == "borrows":
            self.frozen.forward = lambda x: x @ self.second.layers[1].weight
        elif flaw == "object":
            self.frozen.forward = lambda x: (x, object())

    def pipeline_stages(self):
        stages = [self.first, self.second, nn.Tanh(), self.frozen, self.last]
        return {"omits": stages[:-1], "creates": [*stages, nn.PReLU()], "itself": [self]}.get(self.flaw, stages)

    def forward(self, x):
        return self.last(self.frozen(self.second(**self.first(x)).tanh()))


class Unused(nn.Linear):
    def forward(self, x):
        return x.tanh()


class Tied(nn.Sequential):
    """Five stages share a weight that needs two messages. The first and the fourth do not use it."""

    def __init__(self, inputs, outputs, width=1025):
        tied = [kind(width, width, bias=False) for kind in (Unused, nn.Linear, nn.Linear, Unused, nn.Linear)]
        for layer in tied:
            layer.weight = tied[0].weight
        super().__init__(nn.Linear(inputs, width), *tied, nn.Linear(width, outputs))

    def pipeline_stages(self):
        return list(self)
