"""A DDP loop that records its step in $CONTROL/step, and trains slowly while $CONTROL/slow exists."""

import json
import os
import time
from pathlib import Path

import torch
import torch.distributed as dist
import weir
from torch import nn
from torch.nn.parallel import DistributedDataParallel
from torch.utils.data import DataLoader, DistributedSampler, TensorDataset


def keep_pace(step):
    control = Path(os.environ["CONTROL"])
    if dist.get_rank() == 0:
        (control / "step").write_text(str(step))
    if (control / "slow").exists():
        time.sleep(0.25)


dist.init_process_group("gloo")
torch.manual_seed(dist.get_rank())
features = torch.randn(800, 8, generator=torch.Generator().manual_seed(7))
points = TensorDataset(features, features[:, :1] * features[:, 1:2])
sampler = DistributedSampler(points)
loader = DataLoader(points, batch_size=8, sampler=sampler)
model = DistributedDataParallel(nn.Sequential(nn.Linear(8, 32), nn.ReLU(), nn.Dropout(0.1), nn.Linear(32, 1)))
optimizer = torch.optim.Adam(model.parameters(), lr=0.01)
scheduler = torch.optim.lr_scheduler.StepLR(optimizer, step_size=100, gamma=0.7)
losses = []

checkpoint = weir.checkpoint()
for epoch in checkpoint.epochs(20):
    sampler.set_epoch(epoch)
    for _, (x, y) in checkpoint.batches(loader):
        loss = nn.functional.mse_loss(model(x), y)
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        scheduler.step()
        losses.append(loss.item())
        keep_pace(len(losses))

if dist.get_rank() == 0:
    weights = {name: value.tolist() for name, value in model.state_dict().items()}
    Path("result.json").write_text(json.dumps({"weights": weights, "losses": losses}) + "\n")
dist.destroy_process_group()
