"""Learn XOR in a custom training loop. Run locally with `python3 loop.py`, or on four replicas with `weir submit loop.yaml`."""

import torch
import weir
from torch.utils.data import DataLoader, TensorDataset

torch.manual_seed(1)


def records(count: int) -> tuple[torch.Tensor, torch.Tensor]:
    x = torch.rand(count, 2) * 2 - 1
    return x, (x[:, 0] * x[:, 1] > 0).float()


train, test = TensorDataset(*records(4096)), records(512)
net = torch.nn.Sequential(torch.nn.Linear(2, 16), torch.nn.BatchNorm1d(16), torch.nn.Tanh(), torch.nn.Linear(16, 1))
opt = weir.DistributedOptimizer(torch.optim.AdamW(net.parameters()))

# Each replica gets its share of the batches. After a failure, it resumes at the same batch and learning rate.
batches = opt.batches(DataLoader(train, batch_size=64, shuffle=True), epochs=20, seed=0)
scheduler = torch.optim.lr_scheduler.OneCycleLR(opt, max_lr=0.1, total_steps=len(batches))

for _step, (x, y) in batches:
    opt.zero_grad()
    loss = torch.nn.functional.binary_cross_entropy_with_logits(net(x)[:, 0], y)
    loss.backward()
    opt.step(loss)
    scheduler.step()

if opt.rank == 0:
    model = torch.nn.Sequential(net, torch.nn.Sigmoid()).eval()
    x, y = test
    weir.output(accuracy=((model(x)[:, 0] > 0.5) == y).float().mean())
    torch.onnx.export(model, (x,), "net.onnx", input_names=["x"], dynamic_shapes=[{0: "batch"}])
