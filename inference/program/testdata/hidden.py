"""Modules that keep a matrix outside their state_dict, in the way that the argument `way` names."""

import random
import types

import numpy as np
import torch
from torch import nn

AT_IMPORT = torch.randn(4, 4)
UNSEEDED = np.zeros((4, 4))
LATER = {}


class Holder:
    def __init__(self):
        self.matrix = torch.randn(4, 4)


class Mix(nn.Linear):
    shared = torch.randn(4, 4)

    def __init__(self, way):
        super().__init__(4, 4)
        self.way, self.calls, self.matrix = way, 0, None
        self.attribute, self.holder, self.array = torch.randn(4, 4), Holder(), np.random.randn(4, 4)  # noqa: NPY002
        self.numbers = [[random.gauss(0, 1) for _ in range(4)] for _ in range(4)]
        self.layers = (nn.Linear(4, 4).requires_grad_(False),) if way == "unregistered" else ()
        self.register_buffer("unsaved", torch.eye(4) if way == "reassigned" else torch.arange(16.0).view(4, 4), persistent=False)
        if way == "unsaved":
            self.unsaved = torch.randn(4, 4)
        if way == "unseeded":
            self.matrix = torch.tensor(np.random.default_rng().normal(size=(4, 4)), dtype=torch.float32)
        if way == "unseeded_global":
            UNSEEDED[:] = np.random.default_rng().normal(size=(4, 4))
        if way == "unseeded_list":
            self.numbers = np.random.default_rng().normal(size=(4, 4)).tolist()
        if way == "caches":
            self.table, self.masks = torch.arange(4.0).cos(), {}
        if way == "reset_cache":
            self.register_buffer("uses", torch.zeros(()), persistent=False)
        if way == "closure":
            secret = types.SimpleNamespace(scale=random.SystemRandom().uniform(1, 1000))
            self.scale = lambda: secret.scale

    def forward(self, x):
        return super().forward(getattr(self, "mix_" + self.way)(x))

    def mix_attribute(self, x):
        return x @ self.attribute

    def mix_unsaved(self, x):
        return x @ self.unsaved

    def mix_object(self, x):
        return x @ self.holder.matrix

    def mix_numpy(self, x):
        return x @ torch.from_numpy(self.array).float()

    def mix_random(self, x):
        return x @ torch.tensor(self.numbers)

    def mix_unregistered(self, x):
        return self.layers[0](x)

    def mix_global(self, x):
        return x @ AT_IMPORT

    def mix_class(self, x):
        return x @ Mix.shared

    def mix_unseeded(self, x):
        return x @ self.matrix

    def mix_unseeded_global(self, x):
        return x @ torch.from_numpy(UNSEEDED).float()

    def mix_closure(self, x):
        return x * self.scale()

    def mix_first_call(self, x):
        if self.matrix is None:
            self.matrix = torch.randn(4, 4)
        return x @ self.matrix

    def mix_first_batch(self, x):
        if self.matrix is None:
            self.matrix = x.detach().mean(0)
        return x - self.matrix

    def mix_counter(self, x):
        self.calls += self.training
        return x * (1 + self.calls)

    def mix_reassigned(self, x):
        if self.training:
            self.unsaved = self.unsaved + 0.5
        return x @ self.unsaved

    def mix_global_average(self, x):
        if self.training:
            LATER["mean"] = LATER.get("mean", 0) + x.detach().abs().mean(0)
        return x - LATER.get("mean", 0)

    def mix_unseeded_list(self, x):
        return self.mix_random(x)

    def mix_range(self, x):
        if self.training:
            largest = x.detach().abs().amax(0)
            self.matrix = largest if self.matrix is None else torch.maximum(self.matrix, largest)
        return x if self.matrix is None else torch.clamp(x, -self.matrix, self.matrix)

    def mix_wide_range(self, x):
        if self.training:
            self.holder.limit = getattr(self.holder, "limit", 1) + 1
        limit = getattr(self.holder, "limit", 1)
        return x.tanh().clamp(-limit, limit)

    def mix_logs(self, x):
        if self.training:
            self.penalty, self.view = x.square().mean(), self.weight.detach()
            self.numbers.append(x.sum().item())
        return x

    def mix_caches(self, x):
        if len(x) > len(self.table):
            self.table = torch.arange(float(len(x))).cos()
        if len(x) not in self.masks:
            self.masks[len(x)] = torch.ones(len(x), 4)
        return x * self.table[:4] * self.masks[len(x)]

    def mix_reset_mean(self, x):
        if self.training:
            self.unsaved.lerp_(x.detach().mean(0), 0.2)
        return x - self.unsaved[0]

    def mix_reset_counter(self, x):
        if not self.training:
            return x
        self.unsaved += 1
        return x * 2 if self.unsaved[0, 0] > 100 else x

    def mix_reset_cache(self, x):
        self.uses += 1
        if self.unsaved[0, 0] == 0:
            self.unsaved.copy_(torch.eye(4))
        return x @ self.unsaved

    def mix_samples(self, x):
        return x + torch.randn_like(x)

    def mix_batch(self, x):
        return x - x.mean(0)

    def mix_every_call(self, x):
        self.calls += 1
        return x * self.calls

    def mix_statistics(self, x):
        self.calls, self.matrix = self.calls + 1, x.detach()
        torch.rand(())  # as in LayerDrop
        return x


class Plain(nn.Module):
    def __init__(self, outputs, way):
        super().__init__()
        self.mix, self.head = Mix(way), nn.Linear(4, outputs)

    def forward(self, x):
        return self.head(self.mix(x))


class Prepared(Plain):
    def prepare(self, records, training):
        return records["features"]


class Staged(Plain):
    def pipeline_stages(self):
        return [self.mix, self.head]


class Half(nn.Linear):
    def __init__(self, outputs):
        super().__init__(4, outputs)

    @torch.autocast("cpu")
    def forward(self, x):
        return super().forward(x).float()


class Cached(nn.Linear):
    """Keeps its weights in evaluation mode until it trains again."""

    def __init__(self, outputs):
        super().__init__(4, outputs)
        self.cache = None

    def train(self, mode=True):
        if mode:
            self.cache = None
        return super().train(mode)

    def forward(self, x):
        if self.training:
            return super().forward(x)
        if self.cache is None:
            self.cache = self.weight.clone()
        return nn.functional.linear(x, self.cache, self.bias)
