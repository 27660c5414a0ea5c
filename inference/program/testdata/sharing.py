"""Pipelines whose stages communicate other than through their results, and healthy ones that resemble them."""

import random
import threading
import types

import torch
from torch import nn

LATEST = None
SCALE = 1.0
HIDDEN = threading.local()


class Board:
    value = None


class Part(nn.Linear):
    """A layer that passes its input through a function."""

    def __init__(self, inputs, outputs, before):
        super().__init__(inputs, outputs)
        self.before = before

    def forward(self, x):
        return super().forward(self.before(x))


def store_global(x):
    global LATEST
    LATEST = x
    return x


def store_constant(x):
    global SCALE
    SCALE = 2.0
    return x


class Net(nn.Module):
    def __init__(self, inputs, outputs, way):
        super().__init__()
        self.shared, self.context, self.slot, self.calls = {}, types.SimpleNamespace(), torch.zeros(()), 0
        self.generator, own = torch.Generator(), random.Random(1)

        def after(effect):
            return lambda x: (effect(x.detach()), x)[1]

        def plus(read):
            return lambda x: x if read() is None else x + read()

        def cached(x):
            if "table" not in self.shared:
                self.shared["table"] = torch.arange(inputs).float().cos()
            return x * self.shared["table"]

        write, read = {
            "dict": (after(lambda x: self.shared.update(input=x)), plus(lambda: self.shared.get("input"))),
            "attribute": (after(lambda x: setattr(self.context, "mask", x > 0)), lambda x: x * self.context.mask),
            "global": (store_global, plus(lambda: LATEST)),
            "constant": (store_constant, lambda x: x * SCALE),
            "class": (after(lambda x: setattr(Board, "value", x)), plus(lambda: Board.value)),
            "in place": (after(lambda x: self.slot.copy_(x.sum())), plus(lambda: self.slot)),
            "library object": (after(lambda x: setattr(HIDDEN, "x", x)), plus(lambda: getattr(HIDDEN, "x", None))),
            "backwards": (plus(lambda: self.shared.get("mean")), after(lambda x: self.shared.update(mean=x.mean()))),
            "cache": (cached, cached),
            "logging": (after(lambda _: setattr(self, "calls", self.calls + 1)), after(lambda x: self.shared.update(seen=x))),
            "dropout": (nn.Dropout(), nn.Dropout()),
            "batch norm": (nn.Identity(), nn.BatchNorm1d(inputs, track_running_stats=False)),
            "own generator": (nn.Identity(), lambda x: x + torch.rand(x.shape, generator=self.generator) + own.random()),
        }[way]
        self.first, self.middle, self.last = Part(inputs, inputs, write), Part(inputs, inputs, read), nn.Linear(inputs, outputs)

    def pipeline_stages(self):
        return [self.first, self.middle, self.last]


class OwnLoss(nn.Module):
    def forward(self, outputs):
        return outputs.square().mean(), len(outputs)


class Unlabeled(Net):
    def __init__(self, inputs, way):
        super().__init__(inputs, 1, way)

    def pipeline_stages(self):
        return [*super().pipeline_stages(), OwnLoss()]


class Gate(nn.Linear):
    def forward(self, x):
        hidden = super().forward(x)
        self.penalty = hidden.abs().mean()
        return hidden


class Auxiliary(nn.Module):
    def __init__(self, inputs, outputs):
        super().__init__()
        self.gate, self.head = Gate(inputs, 8), nn.Linear(8, outputs)

    def pipeline_stages(self):
        return [self.gate, self.head]

    def loss(self, outputs, target):
        return nn.functional.cross_entropy(outputs, target) + self.gate.penalty
