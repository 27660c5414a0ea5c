"""A model with embeddings is an ordinary module that runs without a cluster."""

import re

import pytest
import torch
from weir.embedding import Embedding, embeddings, records, supply_rows


class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.items, self.city = Embedding("items", 2, length=3), Embedding("city", 1)

    def forward(self):
        return self.items(), self.items.mask(), self.city()


def test_rows_and_gradients():
    torch.manual_seed(1)
    net = Net()
    assert not net.state_dict(), "a new embedding must have no values"
    with records([{"items": "a|b|c|a", "city": "Oslo"}, {"items": None, "city": None}, {"items": ["a"], "city": "Oslo"}]):
        items, mask, city = net()
    assert mask.tolist() == [[True] * 3, [False] * 3, [False, False, True]], mask
    assert items[2, :2].abs().sum() == 0 and items[1].abs().sum() == 0, "shorter lists must be left-padded with zeros"
    assert torch.equal(items[0, 2], items[2, 2]) and not torch.equal(items[0, 0], items[0, 1]), "equal values must share a row"
    assert city.shape == (3, 1) and city[0] == city[2] != city[1], city

    (items.sum() + 2 * city.sum()).backward()
    assert net.items.rows.grad.tolist() == [[1, 1], [1, 1], [2, 2]], "want the rows of b, c and a, where a occurs in two records"
    assert net.city.rows.grad.tolist() == [[4], [2]]


def test_learned_loads_rows():
    trained = Embedding("city", 1)
    trained.learned(keys=[7], values=torch.ones(1, 2))
    assert trained.rows.tolist() == [[1]], "learned must be an alias of load_rows"


def test_supplied_rows():
    net = Net()
    assert list(embeddings(net)) == ["city", "items"]
    lookup = torch.ones(1, 3, 2), torch.tensor([[0.0, 1.0, 1.0]])
    with supply_rows({"items": lookup, "city": (torch.ones(1, 1), None)}):
        assert net()[0] is lookup[0] and net()[1].tolist() == [[False, True, True]]


def test_misuse_is_explained():
    net = Net()
    for call, message in {
        lambda: net.items(torch.tensor([1])): "forward() accepts no arguments",
        lambda: net.items(): "with weir.records({'items': [...]})",
        lambda: net.city.mask(): "only list embeddings have a mask",
        lambda: Embedding("city", 0): "at least 1",
    }.items():
        with pytest.raises((TypeError, RuntimeError, ValueError), match=re.escape(message)):
            call()
