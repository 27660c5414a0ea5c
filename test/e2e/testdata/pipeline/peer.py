"""Train the large transformer in two stages of torch.distributed.pipelining, and print the mean seconds of a step: peer.py DATA."""

import os
import statistics
import sys
import tempfile
import time
from pathlib import Path

import torch
from torch import distributed
from torch.distributed import pipelining

sys.path.insert(0, str(Path(__file__).parent / "code"))
from net import LENGTH, Transformer

BATCH, MICRO_BATCHES = 8, 4


class Half(torch.nn.Module):
    def __init__(self, net, rank):
        super().__init__()
        self.embed, self.layers = net.embed if rank == 0 else None, net.encoder.layers[4 * rank : 4 * rank + 4]
        self.head = torch.nn.Sequential(net.head.norm, net.head.linear) if rank else torch.nn.Identity()

    def forward(self, inputs):
        hidden = self.embed(inputs)[0] if self.embed else inputs
        mask = torch.ones(LENGTH, LENGTH, dtype=torch.bool).triu(1)
        for layer in self.layers:
            hidden = layer(hidden, mask)
        return self.head(hidden)


def loss(logits, labels):
    return torch.nn.functional.cross_entropy(logits.flatten(0, 1), labels.flatten())


def train(rank, store, texts):
    torch.set_num_threads(1)
    distributed.init_process_group("gloo", init_method=f"file://{store}", rank=rank, world_size=2)
    net = Transformer(1024, 8)
    half = Half(net, rank)
    schedule = pipelining.Schedule1F1B(pipelining.PipelineStage(half, rank, 2, torch.device("cpu")), MICRO_BATCHES, loss_fn=loss)
    optimizer = torch.optim.AdamW(half.parameters(), lr=0.001, weight_decay=0.1, fused=True)
    times = []
    for first in range(0, len(texts), BATCH):
        began, ids = time.perf_counter(), net.prepare({"text": texts[first : first + BATCH]}, True)
        optimizer.zero_grad()
        if rank:
            schedule.step(target=ids[:, 1:], return_outputs=False)
        else:
            schedule.step(ids)
        optimizer.step()
        times.append(time.perf_counter() - began)
    if rank == 0:
        print(statistics.mean(times[1:]))
    distributed.destroy_process_group()


if __name__ == "__main__":
    os.environ["GLIBC_TUNABLES"] = "glibc.malloc.hugetlb=1"  # The ranks get huge pages, as Weir's processes do.
    with tempfile.TemporaryDirectory() as directory:
        torch.multiprocessing.spawn(train, (f"{directory}/store", Path(sys.argv[1]).read_text().splitlines()[1:]), nprocs=2)
