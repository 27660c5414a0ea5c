"""The custom loop of 'weir drill gpus'."""

import torch
import weir
from network import Network, random_loss

device = weir.device()
torch.manual_seed(1)
network = Network(2, 1).to(device)
optimizer = weir.DistributedOptimizer(torch.optim.AdamW(network.parameters(), lr=0.001))
for _ in optimizer.steps(30, seed=0):
    optimizer.zero_grad()
    loss = random_loss(network, device)
    loss.backward()
    optimizer.step(loss)
