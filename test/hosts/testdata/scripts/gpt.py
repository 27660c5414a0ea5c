"""A GPT loop with Muon and AdamW, accumulation, and a streaming reader that fetches ahead. Two lines are changed for Weir.

The optional arguments are a step and a factor, by which the script lowers its learning rates after that step.
"""

import contextlib
import math
import random
import sys

import common
import torch
import torch.distributed as dist
import weir  # changed
from torch import nn

STEPS, ACCUMULATION, CONTEXT = 36, 2, 8
lower_after, lower_by = map(float, sys.argv[1:] or (STEPS, 1))


class Reader:
    """Reads shards of tokens in a random order."""

    def __init__(self):
        self.order = random.Random(common.RANK)
        self.tokens = torch.empty(0, dtype=torch.int64)

    def next_batch(self):
        size = 4 * CONTEXT + 1
        if len(self.tokens) < size:
            self.tokens = torch.randint(48, (250,), generator=torch.Generator().manual_seed(self.order.randrange(1000)))
        batch, self.tokens = self.tokens[:size], self.tokens[size:]
        return batch[:-1].view(4, -1), batch[1:].view(4, -1)


class GPT(nn.Module):
    def __init__(self):
        super().__init__()
        self.embedding = nn.Embedding(48, 16)
        self.block = nn.TransformerEncoderLayer(16, 2, 24, batch_first=True)
        self.head = nn.Linear(16, 48, bias=False)
        self.head.weight = self.embedding.weight

    def forward(self, tokens):
        return self.head(self.block(self.embedding(tokens), nn.Transformer.generate_square_subsequent_mask(CONTEXT)))


dist.init_process_group("gloo")
torch.manual_seed(1 + common.RANK)
gpt = GPT()
model = nn.parallel.DistributedDataParallel(gpt)
matrices = [p for p in gpt.block.parameters() if p.ndim == 2]
optimizers = [torch.optim.Muon(matrices), torch.optim.AdamW([gpt.embedding.weight, *(p for p in gpt.parameters() if p.ndim == 1)])]
reader = Reader()
x, y = reader.next_batch()
best = math.inf
for step in weir.checkpoint().steps(1, STEPS + 1):  # changed
    for micro in range(ACCUMULATION):
        with contextlib.nullcontext() if micro == ACCUMULATION - 1 else model.no_sync():
            loss = nn.functional.cross_entropy(model(x).flatten(0, 1), y.flatten())
            common.trace(x, loss)
            x, y = reader.next_batch()
            (loss / ACCUMULATION).backward()
    for optimizer in optimizers:
        for group in optimizer.param_groups:
            group["lr"] = 0.01 * math.cos(step / STEPS) * (lower_by if step > lower_after else 1)
        optimizer.step()
        optimizer.zero_grad()
    if step < 8 and loss.item() < best and common.RANK == 0:
        best = loss.item()
        torch.save(gpt.state_dict(), "best.pt")
if common.RANK == 0:
    common.result(last=gpt.state_dict(), best=torch.load("best.pt"))
dist.destroy_process_group()
