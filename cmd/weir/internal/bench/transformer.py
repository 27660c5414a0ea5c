"""The transformer of weir bench transformer, and the scripts that train it.

python transformer.py replicate             is a replica of the replicate operator
python transformer.py ddp RENDEZVOUS RANK   is a rank of DistributedDataParallel over gloo
python transformer.py zero RENDEZVOUS RANK  is the same with a sharded optimizer (ZeRO-1)

The train operator loads Net. All read job.json beside this file, and see the same records in the same order.
Each forward pass prints its first record, its start time and its loss, from which transformer.go takes the results.
"""

import json
import os
import sys
import time
from pathlib import Path

import torch

JOB = json.loads(Path(__file__).with_name("job.json").read_text())
ADAMW = {"lr": JOB["rate"], "weight_decay": JOB["decay"]}


class Block(torch.nn.Module):
    def __init__(self, width: int, heads: int) -> None:
        super().__init__()
        self.heads = heads
        self.project = torch.nn.Sequential(torch.nn.LayerNorm(width), torch.nn.Linear(width, 3 * width))
        self.merge = torch.nn.Linear(width, width)
        self.expand = torch.nn.Sequential(
            torch.nn.LayerNorm(width), torch.nn.Linear(width, 4 * width), torch.nn.GELU(), torch.nn.Linear(4 * width, width)
        )

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        query, key, value = self.project(x).unflatten(2, (3, self.heads, -1)).permute(2, 0, 3, 1, 4)
        attended = torch.nn.functional.scaled_dot_product_attention(query, key, value, is_causal=True)
        x = x + self.merge(attended.transpose(1, 2).flatten(2))
        return x + self.expand(x)


class Net(torch.nn.Module):
    """A causal language model whose output layer is its token embedding. It returns the loss of each record."""

    def __init__(self) -> None:
        super().__init__()
        torch.manual_seed(0)
        self.tokens = torch.nn.Embedding(JOB["vocabulary"], JOB["width"])
        self.positions = torch.nn.Embedding(JOB["positions"], JOB["width"])
        self.blocks = torch.nn.Sequential(*[Block(JOB["width"], JOB["heads"]) for _ in range(JOB["layers"])])
        self.norm = torch.nn.LayerNorm(JOB["width"])
        self.head = torch.nn.Linear(JOB["width"], JOB["vocabulary"], bias=False, device="meta")
        self.head.weight = self.tokens.weight
        for embedding in self.tokens, self.positions:
            torch.nn.init.normal_(embedding.weight, std=0.02)

    def prepare(self, records: dict[str, list[str]], training: bool) -> torch.Tensor:
        return torch.tensor([int(name.removeprefix("r")) for name in records["record"]])

    def forward(self, records: torch.Tensor) -> torch.Tensor:
        began, positions = time.time(), torch.arange(JOB["tokens"])
        ids = (7 * records[:, None] + 3 * positions) % 40
        logits = self.head(self.norm(self.blocks(self.tokens(ids) + self.positions(positions))))[:, :-1]
        losses = torch.nn.functional.cross_entropy(logits.flatten(0, 1), ids[:, 1:].flatten(), reduction="none").view(len(ids), -1).mean(1)
        if self.training:
            os.write(2, f"forward {int(records[0])} {began:.6f} {losses.mean().item():.6f}\n".encode())
        return losses

    def loss(self, outputs: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
        return outputs.reshape(len(target))


def batch(step: int, rank: int) -> torch.Tensor:
    return (step * JOB["replicas"] + rank) * JOB["batch"] + torch.arange(JOB["batch"])


def replicate() -> None:
    import weir

    net = Net()
    optimizer = weir.DistributedOptimizer(torch.optim.AdamW(net.parameters(), **ADAMW))
    for step in optimizer.steps(JOB["steps"], seed=0):
        optimizer.zero_grad()
        loss = net(batch(step, optimizer.rank)).mean()
        loss.backward()
        optimizer.step(loss)


def fused_adamw(net: Net, is_sharded: bool) -> tuple[torch.optim.Optimizer, torch.optim.Optimizer]:
    """Returns a rank's optimizer, and the one that holds the rank's state."""
    if is_sharded:
        from torch.distributed.optim import ZeroRedundancyOptimizer

        sharded = ZeroRedundancyOptimizer(net.parameters(), torch.optim.AdamW, parameters_as_bucket_view=True, fused=True, **ADAMW)
        return sharded, sharded.optim
    whole = torch.optim.AdamW(net.parameters(), fused=True, **ADAMW)
    return whole, whole


def ddp(rendezvous: str, rank: int, is_sharded: bool) -> None:
    ranks = JOB["replicas"]
    torch.distributed.init_process_group("gloo", store=torch.distributed.FileStore(rendezvous, ranks), rank=rank, world_size=ranks)
    net = Net()
    parallel = torch.nn.parallel.DistributedDataParallel(net, gradient_as_bucket_view=True)
    optimizer, local = fused_adamw(net, is_sharded)
    for step in range(JOB["steps"]):
        optimizer.zero_grad()
        parallel(batch(step, rank)).mean().backward()
        optimizer.step()
        if (rank == 0 or is_sharded) and (step + 1) % JOB["checkpoint_every"] == 0:
            with Path(f"{rendezvous}.checkpoint-{rank}").open("wb") as file:
                torch.save([net.state_dict() if rank == 0 else None, local.state_dict()], file)
                os.fsync(file.fileno())
    torch.distributed.barrier()
    torch.distributed.destroy_process_group()


if __name__ == "__main__":
    torch.set_num_threads(1)
    if sys.argv[1] in ("ddp", "zero"):
        ddp(sys.argv[2], int(sys.argv[3]), is_sharded=sys.argv[1] == "zero")
    else:
        replicate()
