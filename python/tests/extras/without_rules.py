"""Remove each rule of the saver in turn, and check that the audit names what is then lost. It runs on restarts.py's harness."""

import collections
import contextlib
import itertools
import os
import queue
import random
import tempfile
import types
from pathlib import Path
from unittest import mock

import restarts
from weir.reproducible import startup

ROOT = tempfile.TemporaryDirectory()
restarts.prepare(Path(ROOT.name))
startup.install()

import numpy as np  # noqa: E402
import pandas as pd  # noqa: E402
import torch  # noqa: E402
import weir  # noqa: E402
from weir.reproducible import agent, outputs, parts, position, scopes  # noqa: E402
from weir.reproducible.saver import buffers, capture, objects, restore, rules, state  # noqa: E402

torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)], 1)  # imports much of PyTorch, once for all starts
num_steps = 0


class Meter:
    __slots__ = ("total",)
    num_updates = 0


class Tickets:
    """Only its state_dict can restore it."""

    def __init__(self):
        self.load_state_dict(0)

    def state_dict(self):
        return self.last

    def load_state_dict(self, last):
        self.last, self.numbers = last, itertools.count(last + 1)


def counter():
    count = 0

    def increment():
        nonlocal count
        count += 1

    return increment


def train():
    global num_steps
    model = torch.nn.Sequential(torch.nn.Linear(3, 3), torch.nn.BatchNorm1d(3))
    optimizer = torch.optim.Adam(model[0].parameters())
    scores, meter, tickets, increment = queue.PriorityQueue(), Meter(), Tickets(), counter()
    order, counts, table = torch.arange(20_000), np.zeros(4), pd.DataFrame({"loss": [0.0]})
    records, window, generator = [{"uses": 0} for _ in range(5000)], collections.deque(maxlen=3), random.Random(1)
    meters, weights, is_first, best = {}, None, False, 0.0
    directory = Path(f"run-{os.getpid()}")
    directory.mkdir()
    for _ in weir.checkpoint().epochs(1):
        is_first = True
        for step in weir.checkpoint().steps(6):
            model(torch.randn(4, 3)).square().sum().backward()
            optimizer.step()
            optimizer.zero_grad()
            num_steps += 1
            best += generator.random()
            model._seen = meter.total = Meter.num_updates = table.loc[0, "loss"] = step
            scores.put(step)
            tickets.last = next(tickets.numbers)
            increment()
            order[:50] = order[:50].roll(1)
            counts += 1
            records[step]["uses"] += 1
            window.append(step)
            meters.setdefault("loss", Meter()).total = step
            if is_first:
                weights, is_first = model.state_dict(), False
                (directory / "first.txt").write_text("written once")
    return weights


def without(owner, name, selects=lambda *_: True, result=None):
    """Make a function do nothing for some of its arguments."""
    original = getattr(owner, name)
    return lambda: mock.patch.object(owner, name, lambda *arguments: result if selects(*arguments) else original(*arguments))


def of_class(kind):
    return lambda value, *_: type(value) is kind


RULES = {
    "train: model.1.running_mean": without(parts.Layer, "load_state_dict"),
    "train: optimizer.state[0]": without(parts.Optimizer, "load_state_dict"),
    "train: model.1.weight.grad": without(state.State, "_gradients", result={}),
    "train: tickets.numbers": without(state, "_saves_itself"),
    "train: best": without(scopes.Locals, "write"),
    "num_steps": without(scopes.Scope, "write"),
    "train: model._seen": without(rules, "may_set", lambda _, name: name == "_seen"),
    "train: scores.queue": without(objects, "attributes", of_class(queue.PriorityQueue), {}),
    "train: meter.total": without(objects, "set_attributes", of_class(Meter)),
    "Meter.num_updates": without(objects, "set_attributes", of_class(type)),
    "train: increment.<count>": without(objects, "fixed_links", of_class(types.FunctionType), {}),
    "train: order": without(buffers, "overwrite", of_class(torch.Tensor)),
    "train: counts": without(buffers, "overwrite", of_class(np.ndarray)),
    "train: table": without(buffers, "overwrite", of_class(pd.DataFrame)),
    "train: records": without(buffers, "checksum", of_class(list)),
    "train: window": without(objects, "set_items", of_class(collections.deque)),
    "train: meters": without(restore.Restore, "_create"),
    "train: is_first": without(restore.Restore, "undo_other_changes"),
    "train: weights['0.weight']": lambda: mock.patch.multiple(capture.Capture, base_of=lambda *_: None, admit=lambda _, b: b + 0),
    "train: generator": without(weir._task.randomness, "set_state", of_class(random.Random)),
    "the random state of torch": without(position.Position, "return_to_mark"),
    "first.txt": without(outputs.Outputs, "restore"),
}


def lost_with(mutation, root):
    os.environ.update(WEIR_CHECKPOINTS=str(root / "checkpoints"), WEIR_COMMITS="", WEIR_CHECKPOINT_EVERY="4")
    with mutation(), mock.patch.object(agent, "abridged", list):
        restarts.start(train, root / "killed", 5)
        return restarts.start(train, root / "resumed", 0).lost


with ROOT:
    assert (lost := lost_with(contextlib.nullcontext, Path(ROOT.name, "all"))) == [], lost
    for number, (path, mutation) in enumerate(RULES.items()):
        lost = lost_with(mutation, Path(ROOT.name, str(number)))
        assert any(each.endswith(path) for each in lost), f"{path} is not among {lost}"
