"""Save a model with FSDP2 as one shard per rank. With the argument "load", compare those shards with the full weights."""

import sys
from pathlib import Path

import torch
import torch.distributed as dist
import torch.distributed.checkpoint as dcp
from torch.distributed.fsdp import fully_shard

model = torch.nn.Linear(8, 8)
if sys.argv[1:] == ["load"]:
    weights = model.state_dict()
    dcp.load(weights, checkpoint_id="final")
    torch.testing.assert_close(dict(weights), torch.load("full.pt"), rtol=0, atol=0)
    sys.exit()

dist.init_process_group("gloo")
fully_shard(model, mesh=dist.init_device_mesh("cpu", (dist.get_world_size(),)))
optimizer = torch.optim.SGD(model.parameters(), 0.1)
model(torch.randn(4, 8)).sum().backward()
optimizer.step()
dcp.save(model.state_dict(), checkpoint_id="final")
torch.save({name: tensor.full_tensor() for name, tensor in model.state_dict().items()}, "full.pt")  # equal on all ranks
Path(f"log-{dist.get_rank()}.txt").write_text("done")
dist.destroy_process_group()
