"""Classify points as inside or outside a circle with torch.distributed. Runs under both torchrun and Weir.

torchrun --nproc-per-node=2 ddp.py
"""

import os

import torch
import torch.distributed as dist
import weir
from torch.nn.parallel import DistributedDataParallel

STEPS, BATCH, SAVE_EVERY = int(os.environ.get("STEPS", "400")), 256, 100


def batch(step: int, rank: int) -> tuple[torch.Tensor, torch.Tensor]:
    """Return points and their labels, seeded by step and rank so that a repeated step sees the same batch."""
    generator = torch.Generator().manual_seed(step * 4096 + rank)
    x = torch.rand(BATCH, 2, generator=generator) * 2 - 1
    return x, (x.square().sum(1) < 0.6).float()


def main() -> None:
    cuda = torch.cuda.is_available()
    device = torch.device("cuda", int(os.environ["LOCAL_RANK"])) if cuda else torch.device("cpu")
    dist.init_process_group("nccl" if cuda else "gloo")
    rank = dist.get_rank()
    torch.manual_seed(1)
    layers = torch.nn.Sequential(torch.nn.Linear(2, 32), torch.nn.Tanh(), torch.nn.Linear(32, 1)).to(device)
    net = weir.ordered(DistributedDataParallel(layers))  # A restart then does not change the order of sums.
    optimizer = torch.optim.Adam(net.parameters(), lr=0.01)

    checkpoint = weir.checkpoint()  # Only the state of rank 0 is saved, and every rank loads it.
    first = 0
    if saved := checkpoint.load():
        first = saved["step"]
        layers.load_state_dict(saved["net"])
        optimizer.load_state_dict(saved["optimizer"])
        print(f"resuming from step {first}", flush=True)
    for step in range(first, STEPS):
        x, y = (part.to(device) for part in batch(step, rank))
        loss = torch.nn.functional.binary_cross_entropy_with_logits(net(x)[:, 0], y)
        optimizer.zero_grad()
        loss.backward()  # DistributedDataParallel averages the gradients across processes.
        optimizer.step()
        if rank == 0:
            weir.report(step + 1, loss=loss.item())
        if (step + 1) % SAVE_EVERY == 0:
            checkpoint.save({"step": step + 1, "net": layers.state_dict(), "optimizer": optimizer.state_dict()})
            checkpoint.commit(step + 1)

    x, y = (part.to(device) for part in batch(STEPS, rank))
    right = ((net(x)[:, 0] > 0) == (y > 0)).float().mean()
    dist.all_reduce(right)
    if rank == 0:
        torch.save(layers.state_dict(), "model.pt")
        weir.output(accuracy=right.item() / dist.get_world_size(), processes=dist.get_world_size())
    dist.destroy_process_group()


if __name__ == "__main__":
    main()
