"""A script whose rank 1 fails in step 7. With an argument, its loop is not resumable."""

import sys

import torch
import weir
from state import log, state

torch.distributed.init_process_group("gloo")
rank = torch.distributed.get_rank()
net = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(2, 1))
loader = torch.utils.data.DataLoader(torch.randn(32, 2), batch_size=4, shuffle=True)
opt = torch.optim.Adam(net.parameters(), lr=0.1)
for i, x in enumerate(loader) if sys.argv[1:] else weir.checkpoint().batches(loader):
    log(i + 1, rank, state(net, x))
    if (i + 1, rank) == (7, 1):
        raise ValueError("a bad batch")
    opt.zero_grad()
    net(x).square().mean().backward()
    opt.step()
