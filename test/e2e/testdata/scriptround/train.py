"""A reproducible script, whose weights depend on its argument: train.py NAME."""

import sys
import zlib

import torch
import weir
from net import Net

torch.manual_seed(zlib.crc32(sys.argv[1].encode()))
model = Net()
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
for step in weir.checkpoint().steps(10):
    loss = model(torch.randn(4, 2)).square().mean()
    loss.backward()
    optimizer.step()
    optimizer.zero_grad()
    weir.report(step, loss=loss.item())
torch.save(model.state_dict(), "model.pt")
