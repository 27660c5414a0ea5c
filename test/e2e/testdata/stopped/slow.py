"""Trains until it is canceled. A save takes longer than the default grace period."""

import time

import torch
import weir


class Large:
    def state_dict(self):
        time.sleep(9)
        return {}

    def load_state_dict(self, state):
        pass


large, model = Large(), torch.nn.Linear(200, 200)
optimizer = torch.optim.AdamW(model.parameters())
for _ in weir.checkpoint().steps(10**9):
    model(torch.randn(200)).sum().backward()
    optimizer.step()
    optimizer.zero_grad()
    time.sleep(0.1)
