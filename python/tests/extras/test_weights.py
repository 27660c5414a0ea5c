"""The names under which the weights of a checkpoint are downloaded. test/e2e has the downloads."""

import torch
from torch.distributed.algorithms._checkpoint.checkpoint_wrapper import checkpoint_wrapper
from weir.reproducible.storage import weights


def test_tensors_have_the_keys_of_the_unwrapped_model():
    tied = torch.nn.Linear(2, 2, bias=False)
    net = torch.nn.Sequential(tied, torch.nn.BatchNorm1d(2), tied)
    net.register_buffer("cache", torch.ones(1), persistent=False)
    keys = list(net.state_dict())
    net[1] = checkpoint_wrapper(net[1])
    assert [name for name, _ in weights.pieces(torch.nn.DataParallel(net))] == keys


def test_each_outermost_module_is_a_model_with_its_own_name():
    head, ema, other = (torch.nn.Linear(1, 1) for _ in range(3))
    net = torch.nn.Sequential(head)
    wrapped = torch.nn.DataParallel(net)
    modules = {"main().head": head, "main().net": net, "main().wrapped": wrapped, "main().copies['../ema']": ema, "utils.net": other}
    assert weights.models(modules) == {"net": wrapped, "copies.ema": ema, "net_": other}


def test_a_tensor_without_plain_values_has_a_reason():
    net = torch.nn.LazyLinear(1, bias=False)
    net.register_buffer("graph", torch.eye(2).to_sparse())
    assert dict(weights.pieces(net)) == dict.fromkeys(["weight", "graph"], "not a plain tensor")
