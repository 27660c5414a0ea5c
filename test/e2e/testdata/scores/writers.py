"""A trial that logs the tag `error` with two TensorBoard writers. Its arguments are the two values."""

import sys

import torch
import weir
from torch.utils.tensorboard import SummaryWriter

writers = {name: SummaryWriter(f"events/{name}") for name in ("fit", "holdout")}
net = torch.nn.Linear(1, 1)
optimizer = torch.optim.SGD(net.parameters(), lr=0.1)
for step in weir.checkpoint().steps(7):
    optimizer.zero_grad()
    net(torch.ones(1)).square().backward()
    optimizer.step()
    writers["fit"].add_scalar("error", float(sys.argv[1]) if step else 0, step)
    writers["fit"].add_scalar("rate", 0.1, step)
    if step % 3 == 2:
        writers["holdout"].add_scalar("error", float(sys.argv[2]), step)
