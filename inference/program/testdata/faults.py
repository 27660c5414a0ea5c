"""Modules that fail in different ways. The Go tests match line numbers of this file."""

import ctypes
import sys

import torch
from torch import nn


class Base(nn.Module):
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.out = nn.Linear(inputs, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        if self.training and len(x) == 5:  # not during the sanity check
            self.fail(x)
        return self.out(x)

    def fail(self, x: torch.Tensor) -> None:
        pass


class Wide(Base):
    def __init__(self, inputs: int) -> None:
        super().__init__(inputs, 5)


class Narrow(Base):
    def __init__(self, outputs: int) -> None:
        super().__init__(100, outputs)


class Pair(Base):
    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(x), x


class Writes(Base):
    def forward(self, x: torch.Tensor) -> torch.Tensor:
        with torch.no_grad():
            self.out.bias.clamp_(-1, 1)
        return self.out(x)


class Divides(Base):
    def fail(self, x: torch.Tensor) -> None:
        self.out.weight / (len(x) // 5 - 1) + 1 / (len(x) - 5)


class Exits(Base):
    def fail(self, x: torch.Tensor) -> None:
        sys.exit("enough")


class Crashes(Base):
    def fail(self, x: torch.Tensor) -> None:
        ctypes.string_at(0)


class Hangs(Base):
    def fail(self, x: torch.Tensor) -> None:
        while True:
            pass


class Infinite(Base):
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__(inputs, outputs)
        self.scale = nn.Hardtanh()

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(self.scale(x) if len(x) != 5 else self.scale(x) * torch.inf)


class Imports(Base):
    def __init__(self, inputs: int, outputs: int) -> None:
        import surely_not_there  # noqa: F401


class Unrepeatable(Base):
    def forward(self, x: torch.Tensor) -> torch.Tensor:
        x = x.clone().put_(torch.tensor([0]), torch.tensor([1.0]))
        return self.out(x)


class Listed(nn.Module):
    def __init__(self, inputs, outputs):
        super().__init__()
        self.layers = [nn.Linear(inputs, outputs)]

    def forward(self, x):
        return self.layers[0](x)


class HalfListed(Base):
    def __init__(self, inputs, outputs):
        super().__init__(inputs, outputs)
        self.more = {"first": nn.Linear(inputs, inputs)}

    def forward(self, x):
        return super().forward(self.more["first"](x))


class Spare(HalfListed):
    def forward(self, x):
        return Base.forward(self, x)


class Softmax(Base):
    def forward(self, x):
        return super().forward(x).softmax(1)


class SoftmaxWhenEvaluated(Base):
    def forward(self, x):
        logits = super().forward(x)
        return logits if self.training else logits.softmax(1)
