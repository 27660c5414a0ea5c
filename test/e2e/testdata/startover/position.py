"""Logs its records in a hidden directory. With an argument, it takes them from a generator, whose position cannot be saved."""

import sys
from pathlib import Path

import torch
import weir

weight = torch.nn.Parameter(torch.ones(1))
optimizer = torch.optim.SGD([weight], 0.1)
records = (number for number in range(100))
Path(".logs").mkdir(exist_ok=True)
for step in weir.checkpoint().steps(10):
    record = next(records) if len(sys.argv) > 1 else step
    with Path(".logs/records").open("a") as log:
        print(record, file=log)
    (weight * record).sum().backward()
    optimizer.step()
    optimizer.zero_grad()
weir.output(distinct=len(set(Path(".logs/records").read_text().split())))
