"""The custom loop of the generated jobs. Its arguments are a directory of tables, and one-loop, loop-per-epoch or per-replica."""

import sys
from pathlib import Path

import torch
import weir
from nets import Net
from torch.utils.data import DataLoader, TensorDataset

lines = [line for path in sorted(Path(sys.argv[1]).glob("*.csv")) for line in path.read_text().splitlines()[1:]]
table = torch.tensor([[float(field) for field in line.split(",")] for line in lines]).nan_to_num()
loader = DataLoader(TensorDataset(table[:, :2], table[:, 2:]), batch_size=8, shuffle=True)

device = weir.device()
torch.manual_seed(1)
net = Net(2, 1, dropout=0.1).to(device)
opt = weir.DistributedOptimizer(torch.optim.AdamW(net.parameters(), lr=0.01))
schedule = torch.optim.lr_scheduler.StepLR(opt, step_size=10, gamma=0.5)
center = torch.nn.BatchNorm1d(2, affine=False, device=device)  # It tracks the mean of this replica's records.
if sys.argv[2] == "per-replica":
    opt.keep(center, per_replica=True)
for epochs in [1, 1] if sys.argv[2] == "loop-per-epoch" else [2]:
    for _, (x, y) in opt.batches(loader, epochs=epochs, seed=0):
        x, y = x.to(device), y.to(device)
        if sys.argv[2] == "per-replica":
            center.running_mean.lerp_(x.mean(0).clamp(-1, 1), 0.1)
            x -= center.running_mean
        opt.zero_grad()
        loss = torch.nn.functional.mse_loss(net(x), y)
        loss.backward()
        opt.step(loss)
        schedule.step()
Path("weights.txt").write_text(str([p.tolist() for p in net.parameters()]))
