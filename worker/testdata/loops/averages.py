"""Checks the size of the parameter vector with a moving average that is not a module. No cluster is needed."""

import copy
from typing import Any

import torch
import weir
import weir._task.gang
from habits import Kept
from torch import nn


def vector_size(net: nn.Module, average: Any) -> int:
    weir._task.gang._gang = None
    opt = weir.DistributedOptimizer(torch.optim.SGD(net.parameters()))
    opt.keep(average)
    for _ in opt.steps(2):
        opt.step()
        if isinstance(average, Kept):  # torch_ema adds a second copy at the first evaluation.
            average.collected = [parameter.detach().clone() for parameter in net.parameters()]
    return int(weir._task.gang.gang().values.size)


def main() -> None:
    net = nn.Linear(2048, 2048)
    module = vector_size(net, copy.deepcopy(net))
    plain = vector_size(net, Kept(shadow=[parameter.detach().clone() for parameter in net.parameters()]))
    assert plain < 1.01 * module, (plain, module)
