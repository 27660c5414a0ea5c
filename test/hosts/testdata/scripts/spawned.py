"""Spawns two ranks that draw from `random`, and resume with PyTorch's get_state_dict."""

import random

import common
import torch
import torch.distributed as dist
import weir
from torch.distributed.checkpoint.state_dict import get_state_dict, set_state_dict


def train(rank):
    model = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(3, 1))
    optimizer = torch.optim.AdamW(model.parameters(), 0.01)
    points = torch.tensor([random.random() for _ in range(36)]).view(12, 3)
    checkpoint = weir.checkpoint()
    path = checkpoint.folder / f"rank{rank}.pt"
    if start := checkpoint.last_commit() or 0:
        weights, state = torch.load(path)
        set_state_dict(model, optimizer, model_state_dict=weights, optim_state_dict=state)
    for step in range(start + 1, 13):
        model(points[step - 1]).square().sum().backward()
        optimizer.step()
        optimizer.zero_grad()
        if step == 5:
            torch.save(get_state_dict(model, optimizer), path)
            dist.barrier()
            checkpoint.commit(step)
    if rank == 0:
        common.result(last=model.state_dict())


def main(rank):
    dist.init_process_group("gloo", rank=rank, world_size=2)
    train(rank)  # PyTorch can deadlock if it frees the module right after its Gloo group is destroyed.
    dist.destroy_process_group()


if __name__ == "__main__":
    torch.multiprocessing.spawn(main, nprocs=2)
