"""A custom loop whose replica 1 fails in the first step of its third epoch."""

import torch
import weir
from state import log, state

torch.manual_seed(0)
net = torch.nn.Sequential(torch.nn.Linear(2, 4), torch.nn.BatchNorm1d(4), torch.nn.Dropout(), torch.nn.Linear(4, 1))
loader = torch.utils.data.DataLoader(torch.randn(24, 2), batch_size=4, shuffle=True)
opt = weir.DistributedOptimizer(torch.optim.Adam(net.parameters(), lr=0.1))
for _ in range(3):
    for step, x in opt.batches(loader, seed=0):
        log(step + 1, opt.rank, state(net, x))
        if (step + 1, opt.rank) == (7, 1):
            raise ValueError("a bad batch")
        opt.zero_grad()
        loss = net(x).square().mean()
        loss.backward()
        opt.step(loss)
