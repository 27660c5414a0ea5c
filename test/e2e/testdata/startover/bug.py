"""Fails after its last step, with the exception that its argument names."""

import builtins
import sys

import torch

weight = torch.nn.Parameter(torch.ones(1))
optimizer = torch.optim.SGD([weight], 0.1)
for _ in range(3):
    weight.sum().backward()
    optimizer.step()
raise getattr(builtins, sys.argv[1])("accuracy")
