"""Describe what a step starts from. The programs log it on the cluster, and the test evaluates it in the debugger."""

import hashlib
import os

import torch


def state(module: torch.nn.Module, *batch: torch.Tensor) -> str:
    tensors = [*module.state_dict().values(), *batch, torch.get_rng_state()]
    return "state-" + hashlib.sha256(repr([tensor.tolist() for tensor in tensors]).encode()).hexdigest()[:16]


def log(step: int, rank: int, text: str) -> None:
    os.write(1, f"step {step} of rank {rank} has {text}\n".encode())
