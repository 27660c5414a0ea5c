"""A loop that needs a whole GPU. Its argument is a directory that all replicas share."""

import fcntl
import os
import sys
from pathlib import Path

import torch
import weir


class Kept(dict):
    state_dict = dict.copy
    load_state_dict = dict.update


device = f"cuda:{os.environ['WEIR_RANK']}" if "BY_RANK" in os.environ else "cuda"
torch.manual_seed(1)
net = torch.nn.Linear(4, 1).to(device)
# The stand-in never runs out of memory, so a lock stands for it.
gpu = os.environ["CUDA_VISIBLE_DEVICES"].split(",")[net.weight.device.index]
memory = Path(sys.argv[1], gpu).open("w")  # noqa: SIM115
fcntl.flock(memory, fcntl.LOCK_EX | fcntl.LOCK_NB)

opt = weir.DistributedOptimizer(torch.optim.AdamW(net.parameters(), lr=0.01))
kept = Kept(center=torch.zeros(4, device=device))
opt.keep(kept)
for _ in opt.steps(12, seed=0):
    assert torch.are_deterministic_algorithms_enabled()
    x = torch.randn(16, 4, device=device)
    kept["center"] = kept["center"].lerp(x.mean(0), 0.1)
    opt.zero_grad()
    loss = net(x - kept["center"]).square().mean()
    loss.backward()
    opt.step(loss)
