import copy

import pytest
import torch
import weir
import weir.loop
from weir._task.gang import LocalGang


def train(net, optimizer, steps):
    for step in steps:
        x = torch.randn(8, 3, generator=torch.Generator().manual_seed(step))
        optimizer.zero_grad()
        (net(x) - x.sum(1, keepdim=True)).square().mean().backward()
        optimizer.step()
    return torch.cat([p.detach().reshape(-1) for p in net.parameters()])


@pytest.fixture(autouse=True)
def new_gang(monkeypatch):
    monkeypatch.setattr(weir.loop, "gang", LocalGang)


@pytest.mark.parametrize(
    "make",
    [
        lambda p: torch.optim.SGD(p, lr=0.1, weight_decay=0.01),
        lambda p: torch.optim.SGD(p, lr=0.05, momentum=0.9),
        lambda p: torch.optim.Adam(p, lr=0.05, betas=(0.8, 0.99), weight_decay=0.01),
        lambda p: torch.optim.AdamW(p, lr=0.05),
        lambda p: torch.optim.Adagrad(p, lr=0.3),
    ],
)
def test_wrapped_optimizer_matches_pytorch(make):
    torch.manual_seed(1)
    first = torch.nn.Linear(3, 1)
    own, other = copy.deepcopy(first), copy.deepcopy(first)
    optimizer = weir.DistributedOptimizer(make(own.parameters()))
    a, b = train(own, optimizer, optimizer.steps(30)), train(other, make(other.parameters()), range(30))
    assert torch.allclose(a, b, atol=1e-5), (make(own.parameters()), a, b)


def test_unsupported_optimizer_is_refused():
    with pytest.raises(TypeError, match="^NAdam: not supported by the parameter servers"):
        weir.DistributedOptimizer(torch.optim.NAdam(torch.nn.Linear(3, 1).parameters()))
