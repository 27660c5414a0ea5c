import functools
import itertools
import random
import threading
import types

import numpy as np
import pytest
import torch
from weir.reproducible import agent, progress
from weir.reproducible.loaders.history import History

GENERATOR = np.random.default_rng(1)


@functools.lru_cache
def cached_generator():
    return random.Random(1)


def count(data):
    data.held += 1
    return data.held


def replace_generator(data):
    data.held = random.Random(data.held.random())


def alternate(data):
    data.held = [] if data.held else [1]


class Data:
    def __init__(self, held, load):
        self.held, self.load = held, load


def load_batches(data):
    history, batches = History(types.SimpleNamespace(dataset=data, collate_fn=None)), []
    for _ in range(7):
        history.before_batch()
        batches.append(data.load(data))
    return history, batches


@pytest.fixture(autouse=True)
def plan(monkeypatch):
    monkeypatch.setattr(agent, "plan", lambda: {"directory": "."})


@pytest.mark.parametrize(
    "data",
    [
        Data(0, count),
        Data(None, lambda _: GENERATOR.random()),
        Data(None, lambda _: cached_generator().random()),
        Data(np.random.rand, lambda data: data.held()),
        Data({"a": [torch.Generator()]}, lambda data: torch.rand(1, generator=data.held["a"][0])),
        Data([(f"{i}.png", i) for i in range(100_000)], lambda data: random.choice(data.held)),
    ],
)
def test_carried_state_reproduces_the_batches(data):
    history, batches = load_batches(data)
    history.set_state(history.state_before(2))
    assert [data.load(data), data.load(data)] == batches[-2:]


@pytest.mark.parametrize(
    "data",
    [
        Data([], alternate),
        Data(random.Random(1), replace_generator),
        Data(itertools.count(), lambda data: next(data.held)),
        Data(torch.zeros(3), lambda data: data.held.add_(1)),
        Data(np.random.SeedSequence(1), lambda data: data.held.spawn(1)),
        Data(threading.local(), repr),
        Data([random.Random(i) for i in range(200)], lambda data: [each.random() for each in data.held]),
    ],
)
def test_other_state_is_named(data):
    history, _ = load_batches(data)
    assert history.state_before(2).startswith("loading may change dataset.held")


def test_replay_shows_activity(monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("WEIR_METRICS", str(tmp_path / "metrics"))
    monkeypatch.setattr(progress, "time", types.SimpleNamespace(monotonic=itertools.count().__next__))
    assert list(progress.replayed(9)) == list(range(9))
    assert (tmp_path / "metrics").exists()
    assert capsys.readouterr().out == "weir: reading the data up to the checkpoint: 5 of 9 iterations\n"
