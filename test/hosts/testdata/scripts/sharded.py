"""A loop with FSDP2. Two lines are changed for Weir."""

import common
import torch
import torch.distributed as dist
import weir  # changed
from torch.distributed.fsdp import fully_shard

dist.init_process_group("gloo")
torch.manual_seed(1)
model = torch.nn.Sequential(torch.nn.Linear(12, 37), torch.nn.Dropout(0.2), torch.nn.Tanh(), torch.nn.Linear(37, 1))
mesh = dist.init_device_mesh("cpu", (dist.get_world_size(),))
fully_shard(model[0], mesh=mesh)
fully_shard(model, mesh=mesh)
optimizer = torch.optim.AdamW(model.parameters(), 0.01)
torch.manual_seed(common.RANK)
for _ in weir.checkpoint().steps(36):  # changed
    x = torch.randn(8, 12)
    loss = (model(x) - x[:, :1]).square().mean()
    loss.backward()
    optimizer.step()
    optimizer.zero_grad()
    common.trace(x, loss)
common.result(last=[p.full_tensor() for p in model.parameters()])
dist.destroy_process_group()
