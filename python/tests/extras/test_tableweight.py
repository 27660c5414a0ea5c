"""What a constructor asks of an embedding's weight is done, or refused."""

import copy
import pickle

import pytest
import torch
from torch.nn import init
from weir import embedding
from weir.embedding import Embedding, records
from weir.training import labels
from weir.training.probabilities import probability_mistake

VALUES = {"item": [str(number) for number in range(500)]}


def described(change):
    net = torch.nn.ModuleDict({"item": Embedding("item", 4)})
    change(net, net.item.weight)
    errors = embedding.settle(net)
    tables = embedding.embeddings(net)
    (table,) = embedding.describe(tables)
    return table, errors, embedding.ignored_requests(tables)


@pytest.mark.parametrize(
    "change",
    [
        lambda _, weight: init.normal_(weight, 1, 0.5),
        lambda _, weight: init.normal_(weight.data, std=0.1),
        lambda _, weight: init.uniform_(weight, -1, b=3),
        lambda _, weight: init.constant_(weight, 2),
        lambda _, weight: init.ones_(weight),
        lambda _, weight: init.kaiming_uniform_(weight, a=5**0.5),
        lambda _, weight: init.kaiming_normal_(weight),
        lambda _, weight: weight.data.normal_(mean=1, std=2).mul_(0.5).div_(4),
        lambda _, weight: weight.detach().uniform_(-0.1, 0.1),
        lambda _, weight: weight.data.copy_(torch.full((500, 4), 3.0)),
        lambda _, weight: setattr(weight, "data", torch.zeros(500, 4)),
        lambda net, _: [init.zeros_(parameter) for parameter in net.parameters()],
    ],
)
def test_initializer_has_the_distribution_of_pytorch(change):
    torch.manual_seed(1)
    table, plain = Embedding("item", 4), torch.nn.Embedding(500, 4)
    state = torch.get_rng_state()
    change(table, table.weight)
    assert torch.equal(state, torch.get_rng_state()), "a recorded initializer must not change those of other layers"
    change(plain, plain.weight)
    with records(VALUES):
        rows = pickle.loads(pickle.dumps(copy.deepcopy(table).double().float()))()
    quantiles = torch.tensor([0.05, 0.25, 0.5, 0.75, 0.95])
    tolerance = 0.2 * plain.weight.std().item()  # four standard errors of the outer quantiles of 2,000 values
    torch.testing.assert_close(rows.quantile(quantiles), plain.weight.quantile(quantiles), rtol=0, atol=tolerance)


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        (lambda _, weight: init.xavier_uniform_(weight.data), "depends on the number of rows"),
        (lambda _, weight: init.xavier_normal_(weight), "depends on the number of rows"),
        (lambda _, weight: init.uniform_(weight, 0, (1 / weight.shape[0]) ** 0.5), "depends on the number of rows"),
        (lambda _, weight: init.orthogonal_(weight), "no effect"),
        (lambda _, weight: weight.data[0].zero_(), "a part of its weight"),
        (lambda _, weight: weight.register_hook(torch.neg), "never called"),
        (lambda _, weight: weight.data.clamp_(-1, 1), "clamp_ has no effect"),
        (lambda _, weight: setattr(weight, "data", torch.randn(weight.shape)), "an assignment"),
        (lambda _, weight: setattr(weight, "data", 2 * weight.data), "an assignment"),
    ],
)
def test_other_initializers_are_refused(change, problem):
    _, errors, ignored = described(change)
    assert problem in ignored[0]
    assert not errors, "a model that is already trained must still load"
    table = Embedding("item", 4)
    change(table, table.weight)
    with records(VALUES), pytest.raises(ValueError, match=problem):
        table()


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (lambda _, weight: weight.data.copy_(torch.randn(9, 4)), "embeddings: {item: {from: TABLE}}"),
        (lambda net, _: setattr(net.item, "weight", torch.nn.Parameter(torch.randn(9, 4))), "assigned 9 vectors"),
        (lambda net, _: net.load_state_dict({"item.weight": torch.randn(9, 4)}), "assigned 9 vectors"),
        (lambda net, weight: setattr(net, "head", weight), "parameter head is the weight of an embedding"),
        (lambda net, _: setattr(net.item, "weight", Embedding("item", 4).weight), "the weight of another embedding"),
    ],
)
def test_vectors_and_ties_are_refused(change, error):
    assert error in described(change)[1][0]


@pytest.mark.parametrize(
    "change",
    [
        lambda net, _: net.requires_grad_(False),
        lambda net, _: net.item.requires_grad_(False),
        lambda _, weight: setattr(weight, "requires_grad", False),
    ],
)
def test_freezing(change):
    assert described(change)[0]["frozen"]


def test_weight_exists_only_during_construction():
    with embedding.constructing(separate_tables=False):
        assert not list(Embedding("item", 4).parameters()), "before edition 8, a constructor must see no weight"
    table = Embedding("item", 4).requires_grad_(False)
    with records(VALUES):
        assert not table().requires_grad
    with pytest.raises(AttributeError, match="only while the model is constructed"):
        table.weight  # noqa: B018


def test_tables_of_one_column_start_differently():
    class Net(torch.nn.Module):
        def __init__(self):
            super().__init__()
            self.deep, self.wide = Embedding("item", 4), Embedding("item", 1)

        def forward(self):
            return self.deep()[:, :1], self.wide()

    with records(VALUES):
        assert not torch.equal(*Net()())
    net = Net()
    with records(VALUES), pytest.warns(UserWarning, match="call the whole model first"):
        net.wide()
    net = Net()
    with records(VALUES):
        net()
    with records(VALUES):
        assert not torch.equal(net.deep()[:, :1], net.wide()), "a later call of one embedding must keep its place in the model"


@pytest.mark.parametrize(
    ("head", "function"),
    [
        (lambda x: x.sigmoid().squeeze(1), "sigmoid"),
        (lambda x: x.sigmoid().clamp(1e-6, 1 - 1e-6), "sigmoid"),
        (lambda x: torch.cat([1 - x.sigmoid(), x.sigmoid()], 1), "sigmoid"),
        (lambda x: x.sigmoid() * (2 * x).sigmoid(), "sigmoid"),
        (lambda x: torch.cat([x, -x], 1).softmax(1), "softmax"),
        (lambda x: torch.cat([x, -x], 1).log_softmax(1), None),
        (lambda x: x, None),  # Small logits are within [0, 1] too.
        (lambda x: x * x.sigmoid(), None),
        (lambda x: x.sigmoid().logit(), None),
    ],
)
def test_probabilities_are_detected(head, function, monkeypatch):
    outputs = head(torch.rand(5, 1, requires_grad=True))
    monkeypatch.setattr(labels, "current", [labels.Label("click", 2)])
    note = probability_mistake(outputs, 2, has_own_loss=False)
    assert note.endswith(f"remove the final {function}") if function else not note
    assert probability_mistake({"click": outputs}, 2, has_own_loss=False) == note
    monkeypatch.setattr(labels, "current", [labels.Label("share", 0)])
    assert not probability_mistake(outputs, 0, has_own_loss=False), "a regression may end in a sigmoid"
