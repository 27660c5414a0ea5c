"""Trains a transformer of 40 million parameters on 512 tokens per rank, and prints its seconds per step and its peak memory."""

import resource
import sys
import time

import torch
import torch.distributed as dist
import weir
from torch import nn

WARM_UP, steps = 2, int(sys.argv[1])
dist.init_process_group("gloo")
torch.manual_seed(1)
blocks = [nn.TransformerEncoderLayer(512, 8, 2048, dropout=0, batch_first=True) for _ in range(10)]
model = nn.parallel.DistributedDataParallel(
    nn.Sequential(nn.Embedding(8192, 512), *blocks, nn.Linear(512, 8192)), gradient_as_bucket_view=True
)
optimizer = torch.optim.AdamW(model.parameters(), 1e-4, fused=True)
for step in weir.checkpoint().steps(WARM_UP + steps):
    if step == WARM_UP:
        start = time.monotonic()
    tokens = torch.randint(8192, (4, 129))
    nn.functional.cross_entropy(model(tokens[:, :-1]).flatten(0, 1), tokens[:, 1:].flatten()).backward()
    optimizer.step()
    optimizer.zero_grad()
if dist.get_rank() == 0:
    print("measured", (time.monotonic() - start) / steps, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024)
dist.destroy_process_group()
