"""A plain loop whose best model is from its eighth step. $MISTAKE selects a bug."""

import os
import random
import sys
import time
from pathlib import Path

import torch
import weir

mistake = os.environ.get("MISTAKE")
assert mistake != "early"
torch.manual_seed(0)
net = torch.nn.Sequential(torch.nn.Linear(3, 200), torch.nn.BatchNorm1d(200), torch.nn.Linear(200, 200))
net[0].bias.requires_grad = False
optimizer = torch.optim.SGD(net.parameters(), lr=0.05)
Path("out").mkdir()
for step in weir.checkpoint().steps(10 * int(sys.argv[1])):
    optimizer.zero_grad()
    loss = net(torch.randn(8, 3)).square().mean()
    loss.backward()
    optimizer.step()
    weir.report(step + 1, loss=loss.item())
    if step == 7:
        noise = random.SystemRandom().random() if mistake == "random" else 0.0
        torch.save({"time": time.time(), "noise": torch.tensor(noise), **net.state_dict()}, "best.pt")
    if step == 9:
        torch.save(net.state_dict(), "out/10.pt")
    Path("out/log.txt").write_text(str(time.time()))
assert mistake != "late"
