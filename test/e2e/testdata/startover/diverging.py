"""Saves a model whose learning rate is far too high."""

import torch

net = torch.nn.Linear(2, 1)
optimizer = torch.optim.SGD(net.parameters(), 1e10)
for _ in range(20):
    optimizer.zero_grad()
    net(torch.ones(2)).square().backward()
    optimizer.step()
torch.save(net.state_dict(), "model.pt")
