"""Has large tensors that all ranks share, that some share, and that none do, and output files. Its argument is the number of steps."""

import sys
from pathlib import Path

import common
import torch
import torch.distributed as dist
import weir

dist.init_process_group("gloo")
torch.manual_seed(1)
teacher = torch.nn.Linear(600, 600)
model = torch.nn.parallel.DistributedDataParallel(torch.nn.Sequential(torch.nn.Linear(600, 600), torch.nn.Linear(600, 600)))
optimizer = torch.optim.AdamW(model.parameters(), 0.001)
torch.manual_seed(common.RANK)
own, paired = torch.randn(64, 600), torch.zeros(64, 600)
for step in weir.checkpoint().steps(int(sys.argv[1])):
    own += 0.1 * torch.randn(64, 600)
    paired += 0.01 * (1 + common.RANK % 2)
    x = own + paired
    loss = (model(x) - teacher(x).detach()).square().mean()
    loss.backward()
    optimizer.step()
    optimizer.zero_grad()
    common.trace(x, loss)
    if step % 40 == 2:
        torch.save(model.module[0].weight.detach().repeat(3, 1), f"sample-{step}.pt")
samples = sorted(Path().glob("sample-*.pt"))
common.result(last=model.state_dict(), samples=list(map(torch.load, samples)))
for path in samples:
    path.unlink()
dist.destroy_process_group()
