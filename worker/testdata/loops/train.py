"""Runs a training loop pattern with Weir, or with plain PyTorch as the reference, and saves the whole state_dict."""

import json
import os
import socket
from pathlib import Path
from typing import Any

import habits
import torch
import weir
from weir.replica.batches import derive, seed_all

FAULT_STEP = 20
EPOCHS = 6


def state_of(habit: habits.Habit) -> dict[str, list[float]]:
    items = ((f"{i}.{name}", tensor) for i, module in enumerate(habit.modules) for name, tensor in module.state_dict().items())
    return {name: tensor.reshape(-1).tolist() for name, tensor in items}


def with_weir(name: str, rank: int, size: int) -> dict[str, list[float]]:
    habit = getattr(habits, name)(rank, size)
    opt = habit.wrap(weir.DistributedOptimizer)
    habit.prepare(opt)
    _generator = getattr(habit, "generator", None)  # Scripts usually hold a generator in a variable, where Weir looks for it.
    if habit.loader:
        loop = opt.batches(habit.loader, EPOCHS, seed=habit.seed)
    else:
        loop = ((step, habit.batch(step)) for step in opt.steps(habits.STEPS, seed=habit.seed))
    for step, batch in loop:
        if step == FAULT_STEP and rank == 0:
            await_fault()
        habit.before(step)
        habit.zero_grad(step, opt)
        habit.step(opt, habit.backward(step, batch))
        habit.after(step)
    return state_of(habit)


def await_fault() -> None:
    """Signals the test to inject its fault, if any, and waits for the injection."""
    if path := os.environ.get("FAULT"):
        with socket.socket(socket.AF_UNIX) as connection:
            if connection.connect_ex(path) == 0:
                connection.recv(1)


def load(habit: habits.Habit, step: int) -> tuple[int, Any]:
    """Returns the number of steps and one batch, by the rules in docs/guides/custom-loops.md and the loader's own sampler."""
    loader = habit.loader
    shares = 1 if isinstance(loader.sampler, torch.utils.data.DistributedSampler) else habit.size
    per_epoch = -(-len(loader) // shares)
    epoch, position = divmod(step, per_epoch)
    if shares == 1 and hasattr(loader.sampler, "set_epoch"):
        loader.sampler.set_epoch(epoch)
    else:
        loader.generator.manual_seed(derive("epoch", habit.seed, epoch))
    order = list(loader.batch_sampler) * 2
    seed_all(derive("batch", habit.seed, step, habit.rank))
    return EPOCHS * per_epoch, loader.collate_fn([loader.dataset[i] for i in order[position * shares + habit.rank % shares]])


def with_torch(name: str, size: int) -> dict[str, list[float]]:
    """Trains with one module and PyTorch optimizer per replica, averaging gradients and float buffers before each step."""
    replicas = [getattr(habits, name)(rank, size) for rank in range(size)]
    optimizers = [habit.wrap(lambda inner: inner) for habit in replicas]
    for habit, optimizer in zip(replicas, optimizers, strict=True):
        habit.prepare(optimizer)
    shares = [habit.count() / sum(other.count() for other in replicas) for habit in replicas]
    for step in range(load(replicas[0], 0)[0] if replicas[0].loader else habits.STEPS):
        for habit, optimizer in zip(replicas, optimizers, strict=True):
            batch = load(habit, step)[1] if habit.loader else None
            if habit.seed is not None:
                seed_all(derive(habit.seed, step, habit.rank))
            batch = batch or habit.batch(step)
            habit.before(step)
            habit.zero_grad(step, optimizer)
            habit.backward(step, batch)
        for copies in zip(*(habit.net.parameters() for habit in replicas), strict=True):
            if parts := [share * p.grad for share, p in zip(shares, copies, strict=True) if p.grad is not None]:
                for parameter in copies:
                    parameter.grad = sum(parts)
        for copies in zip(*(habit.net.buffers() for habit in replicas), strict=True):
            if copies[0].is_floating_point():
                mean = sum(share * buffer for share, buffer in zip(shares, copies, strict=True))
                for buffer in copies:
                    buffer.copy_(mean)
        for habit, optimizer in zip(replicas, optimizers, strict=True):
            habit.reduced()
            optimizer.step()
            habit.after(step)
    return state_of(replicas[0])


def main(mode: str, name: str, size: str, directory: str) -> None:
    rank = int(os.environ.get("WEIR_RANK", "0"))
    state = with_torch(name, int(size)) if mode == "torch" else with_weir(name, rank, int(size))
    Path(directory, f"{rank}.json").write_text(json.dumps(state))
