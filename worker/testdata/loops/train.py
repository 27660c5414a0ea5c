"""Runs a training loop pattern with Weir, or with plain PyTorch as the reference, and saves the whole state_dict."""

import json
import os
import socket
from pathlib import Path
from typing import Any

import patterns
import torch
import weir
from weir.replica.batches import derive_seed, seed_all

FAULT_STEP = 20


def state_of(pattern: patterns.Pattern) -> dict[str, list[float]]:
    items = ((f"{i}.{name}", tensor) for i, module in enumerate(pattern.modules) for name, tensor in module.state_dict().items())
    return {name: tensor.reshape(-1).tolist() for name, tensor in items}


def with_weir(name: str, rank: int, size: int) -> dict[str, list[float]]:
    pattern = getattr(patterns, name)(rank, size)
    opt = pattern.wrap(weir.DistributedOptimizer)
    pattern.prepare(opt)
    _generator = getattr(pattern, "generator", None)  # Scripts usually hold a generator in a variable, where Weir looks for it.
    for i, epochs in enumerate(pattern.epochs):
        if i > 0:
            pattern.between()
        if pattern.loader:
            loop = opt.batches(pattern.loader, epochs, seed=pattern.seed)
        else:
            loop = ((step, pattern.batch(step)) for step in opt.steps(patterns.STEPS, seed=pattern.seed))
        for step, batch in loop:
            if step == FAULT_STEP and rank == 0:
                await_fault()
            pattern.before(step)
            pattern.zero_grad(step, opt)
            pattern.step(opt, pattern.backward(step, batch))
            pattern.after(step)
    return state_of(pattern)


def await_fault() -> None:
    """Signals the test to inject its fault, if any, and waits for the injection."""
    if path := os.environ.get("FAULT"):
        with socket.socket(socket.AF_UNIX) as connection:
            if connection.connect_ex(path) == 0:
                connection.recv(1)


def load(pattern: patterns.Pattern, step: int) -> tuple[int, Any]:
    """Returns the number of steps and one batch, by the rules in docs/guides/custom-loops.md and the loader's own sampler."""
    loader = pattern.loader
    shares = 1 if isinstance(loader.sampler, torch.utils.data.DistributedSampler) else pattern.size
    per_epoch = -(-len(loader) // shares)
    epoch, position = divmod(step, per_epoch)
    if shares == 1 and hasattr(loader.sampler, "set_epoch"):
        loader.sampler.set_epoch(epoch)
    else:
        loader.generator.manual_seed(derive_seed("epoch", pattern.seed, epoch))
    order = list(loader.batch_sampler) * 2
    seed_all(derive_seed("batch", pattern.seed, step, pattern.rank))
    return sum(pattern.epochs) * per_epoch, loader.collate_fn([loader.dataset[i] for i in order[position * shares + pattern.rank % shares]])


def with_torch(name: str, size: int) -> dict[str, list[float]]:
    """Trains with one module and PyTorch optimizer per replica, averaging gradients and float buffers before each step."""
    replicas = [getattr(patterns, name)(rank, size) for rank in range(size)]
    optimizers = [pattern.wrap(lambda inner: inner) for pattern in replicas]
    for pattern, optimizer in zip(replicas, optimizers, strict=True):
        pattern.prepare(optimizer)
    shares = [pattern.count() / sum(other.count() for other in replicas) for pattern in replicas]
    for step in range(load(replicas[0], 0)[0] if replicas[0].loader else patterns.STEPS):
        for pattern, optimizer in zip(replicas, optimizers, strict=True):
            batch = load(pattern, step)[1] if pattern.loader else None
            if pattern.seed is not None:
                seed_all(derive_seed(pattern.seed, step, pattern.rank))
            batch = batch or pattern.batch(step)
            pattern.before(step)
            pattern.zero_grad(step, optimizer)
            pattern.backward(step, batch)
        for copies in zip(*(pattern.net.parameters() for pattern in replicas), strict=True):
            if parts := [share * p.grad for share, p in zip(shares, copies, strict=True) if p.grad is not None]:
                for parameter in copies:
                    parameter.grad = sum(parts)
        for copies in zip(*(pattern.net.buffers() for pattern in replicas), strict=True):
            if copies[0].is_floating_point():
                mean = sum(share * buffer for share, buffer in zip(shares, copies, strict=True))
                for buffer in copies:
                    buffer.copy_(mean)
        for pattern, optimizer in zip(replicas, optimizers, strict=True):
            pattern.reduced()
            optimizer.step()
            pattern.after(step)
    return state_of(replicas[0])


def main(mode: str, name: str, size: str, directory: str) -> None:
    rank = int(os.environ.get("WEIR_RANK", "0"))
    state = with_torch(name, int(size)) if mode == "torch" else with_weir(name, rank, int(size))
    Path(directory, f"{rank}.json").write_text(json.dumps(state))
