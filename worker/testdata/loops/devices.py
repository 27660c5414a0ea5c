"""Checks the GPU path without a GPU. The device meta raises an error if an operation mixes it with the CPU."""

import os
from collections import UserDict
from unittest import mock

import torch
import weir
from torch import nn
from weir import gpu
from weir.training import device, forward, loss


class Bag(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.items, self.out = weir.Embedding("items", 4, length=3), nn.Linear(6, 3)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(torch.cat([x, (self.items() * self.items.mask()[..., None]).sum(1)], 1))


def refusal() -> str:
    opt = weir.DistributedOptimizer(nn.Linear(2, 1), "sgd", learning_rate=0.1)
    try:
        next(opt.steps(1))
    except RuntimeError as error:
        return str(error)
    return ""


def main() -> None:
    device.select("meta")
    net = Bag().to("meta")
    outputs = forward.run_forward(net, torch.ones(5, 2), [torch.ones(5, 3, 4), torch.ones(5, 3)])
    custom = loss.Loss(lambda outputs, target: outputs.sum(1) * target, 3)
    for each in loss.Loss(None, 3), custom:
        assert each.sum(outputs, torch.zeros(5, dtype=torch.int32)).is_meta
    assert device.put({"ids": (torch.ones(1), "text")})["ids"][0].is_meta
    packed, encoding = device.put((nn.utils.rnn.pack_sequence([torch.ones(2)]), UserDict(ids=torch.ones(1))))
    assert packed.data.is_meta and not packed.batch_sizes.is_meta
    assert isinstance(encoding, UserDict) and encoding["ids"].is_meta

    assert weir.device() == torch.device("cpu")
    os.environ["WEIR_DEVICE"] = "cuda:99"
    assert "cannot compute on cuda" in refusal()
    with mock.patch.object(gpu, "problem", return_value=""):
        assert "move the model and its inputs with .to(weir.device())" in refusal()

    torch.use_deterministic_algorithms(False)
    gpu.configure()
    assert os.environ["CUBLAS_WORKSPACE_CONFIG"] and torch.are_deterministic_algorithms_enabled()
    assert not (torch.backends.cudnn.allow_tf32 or torch.backends.cuda.matmul.allow_tf32 or torch.backends.cudnn.benchmark)
    assert not torch.backends.cuda.cudnn_sdp_enabled()

    # Fused attention is strict, and an operation without a deterministic algorithm is reported, but runs.
    x, modes = torch.rand(1, 2, 4, 8, requires_grad=True), []
    attention = nn.functional.scaled_dot_product_attention(x, x, x)
    attention.grad_fn.register_hook(lambda *_: modes.append(torch.is_deterministic_algorithms_warn_only_enabled()))
    attention.sum().backward()
    assert modes == [False] and torch.is_deterministic_algorithms_warn_only_enabled() and not gpu.nondeterministic
    torch.zeros(2).put_(torch.tensor([0]), torch.ones(1))
    assert gpu.nondeterministic
