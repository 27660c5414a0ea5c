"""A plain loop with each common kind of state, all of which reaches result.json or log.txt.

The recorded bits must hold on every amd64 processor, so the script calls neither BLAS nor an elementary function.
"""

import json
import random
from pathlib import Path

import torch
import weir
from torch.utils.data import DataLoader, TensorDataset


def draw(*shape):
    return torch.randint(-64, 64, shape) / 64


class Network(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.hidden = torch.nn.Parameter(draw(4, 3))
        self.output = torch.nn.Parameter(draw(4))
        self.register_buffer("visits", torch.zeros(1 << 15))  # large enough to be stored outside the pickle

    def forward(self, x):
        self.visits[random.randrange(len(self.visits))] += 1
        return ((x[:, None] * self.hidden).sum(2).relu() * self.output).sum(1)


class Meter:
    def __init__(self):
        self.total = 0.0
        self.count = 0

    def add(self, value):
        self.total += value
        self.count += 1


features = draw(32, 3)
loader = DataLoader(TensorDataset(features, features[:, 0] - features[:, 1]), batch_size=4, shuffle=True)
model = Network()
optimizer = torch.optim.Adam(model.parameters(), lr=0.05)
scheduler = torch.optim.lr_scheduler.StepLR(optimizer, step_size=6, gamma=0.5)
ema = {name: value.detach().clone() for name, value in model.named_parameters()}
meter = Meter()
losses = []
step, best, best_name = 0, float("inf"), None

checkpoint = weir.checkpoint()
for epoch in checkpoint.epochs(4):
    for i, (x, y) in checkpoint.batches(loader):
        error = model(x + draw(*x.shape) / 16) - y
        loss = (error * error).mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        scheduler.step()
        for name, value in model.named_parameters():
            ema[name] = ema[name] * 0.875 + value.detach() * 0.125
        step += 1
        meter.add(loss.item())
        losses.append(loss.item())
        if losses[-1] < best:
            best, best_name = losses[-1], f"step-{step}"
        with Path("log.txt").open("a") as log:
            print(epoch, i, step, losses[-1], best_name, scheduler.get_last_lr(), file=log)

result = {
    "weights": {name: value.tolist() for name, value in model.named_parameters()},
    "visits": model.visits.nonzero().flatten().tolist(),
    "ema": {name: value.tolist() for name, value in ema.items()},
    "meter": vars(meter),
    "losses": losses,
    "best": best,
}
Path("result.json").write_text(json.dumps(result) + "\n")
