"""Modules with the methods prepare and finish."""

import random
from pathlib import Path

import torch


class Counts(torch.nn.Module):
    """Its inputs are the length of a text, the first byte of a file and a feature."""

    def __init__(self, outputs, tokenizer="", noise="seeded"):
        super().__init__()
        self.out, self.noise = torch.nn.Linear(3, outputs), noise
        if tokenizer:
            Path(tokenizer).read_text()

    def prepare(self, records, training):
        numbers = torch.tensor([[len(text), file[0]] for text, file in zip(records["note"], records["file"], strict=True)]).float()
        if training:
            numbers += {"seeded": random.random, "unseeded": random.Random().random}[self.noise]()
        return {"numbers": numbers, "features": records["features"]}

    def forward(self, features, numbers):
        return {"scores": self.out(torch.cat([numbers, features], 1))}

    def finish(self, result):
        return 2 * result["scores"]


class Late(Counts):
    def __init__(self, outputs, tokenizer):
        super().__init__(outputs)
        self.tokenizer = tokenizer

    def prepare(self, records, training):
        Path(self.tokenizer).read_text()
        return super().prepare(records, training)


class Copied(Counts):
    """It checks whether forward receives the tensors that prepare returned, or copies of them."""

    def __init__(self, outputs, copies):
        super().__init__(outputs)
        self.copies = copies

    def prepare(self, records, training):
        prepared = super().prepare(records, training)
        self.originals = list(prepared.values())
        return [prepared["numbers"]], {"features": prepared["features"]}

    def forward(self, numbers, others):
        for tensor, original in zip([*numbers, others["features"]], self.originals, strict=True):
            assert (tensor.data_ptr() != original.data_ptr()) == self.copies
        return super().forward(others["features"], *numbers)


class Unrelated(torch.nn.Linear):
    """Its methods have the same names for another purpose."""

    def __init__(self, inputs, outputs):
        super().__init__(inputs, outputs)

    def prepare(self, directory):
        raise AssertionError

    def finish(self):
        raise AssertionError


class SelfFinishing(torch.nn.Linear):
    """Its forward calls finish, so a second call would change the result."""

    def __init__(self, inputs, outputs):
        super().__init__(inputs, outputs)

    def forward(self, x):
        return self.finish(super().forward(x))

    def finish(self, outputs):
        return 2 * outputs
