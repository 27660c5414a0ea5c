"""Modules whose gradients become final in different ways."""

import torch
from torch.utils.checkpoint import checkpoint

WIDTH = 130


class Tied(torch.nn.Module):
    """Uses one layer twice, and another never."""

    def __init__(self, inputs, outputs):
        super().__init__()
        self.first = torch.nn.Linear(inputs, WIDTH)
        self.tied = torch.nn.Linear(WIDTH, WIDTH)
        self.top = torch.nn.Linear(WIDTH, WIDTH)
        self.unused = torch.nn.Linear(WIDTH, WIDTH)
        self.last = torch.nn.Linear(WIDTH, outputs)

    def apply_tied(self, x):
        return self.tied(x)

    def forward(self, x):
        x = self.first(x).tanh()
        return self.last(self.top(self.apply_tied(self.apply_tied(x).tanh())).tanh())


class Reentrant(Tied):
    """Accumulates the gradient of the tied layer in two nested backward passes, for batches of at least `records`."""

    def __init__(self, inputs, outputs, records=0):
        super().__init__(inputs, outputs)
        self.records = records

    def apply_tied(self, x):
        return checkpoint(self.tied, x, use_reentrant=True) if self.training and len(x) >= self.records else self.tied(x)


class WritesData(Tied):
    """Scales a finished gradient in a way that does not raise its version."""

    def apply_tied(self, x):
        if x.requires_grad:
            x.register_hook(self.scale)
        return self.tied(x)

    def scale(self, _):
        if self.top.weight.grad is not None:
            self.top.weight.grad.data.mul_(0.5)


class AddsHook(Reentrant):
    """Begins to clip a gradient at the first batch of at least `records`."""

    def apply_tied(self, x):
        if self.training and len(x) >= self.records:
            self.top.weight.register_post_accumulate_grad_hook(self.clip)
        return self.tied(x)

    def clip(self, _):
        if self.top.weight.grad is not None:
            self.top.weight.grad.clamp_(-0.01, 0.01)


class HooksActivation(AddsHook):
    """Clips that gradient in the hook of an activation, which the graph does not show."""

    def apply_tied(self, x):
        if x.requires_grad and len(x) >= self.records:
            x.register_hook(self.clip)
        return self.tied(x)


class OwnLoss(Tied):
    """Returns its own loss, which covers three tokens per record."""

    def __init__(self, inputs):
        super().__init__(inputs, 3)

    def forward(self, x):
        return torch.nn.functional.dropout(super().forward(x), 0.5, self.training).square().mean(), 3 * len(x)
