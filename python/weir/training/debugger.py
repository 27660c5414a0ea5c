"""The program that computes one batch of a module in the debugger: python -m weir.training.debugger."""

from __future__ import annotations

import json
import mmap
import os
import shutil
import tempfile
from pathlib import Path
from typing import IO

import torch

from weir._task import debugging, messages
from weir.training.module import TrainedModule
from weir.training.protocol import Handlers


def main() -> None:
    """Repeat the requests of the snapshot, with a file in place of the worker's shared memory."""
    at, snapshot = debugging.requested(), debugging.path("snapshot")
    batch = snapshot / f"batch-{at.rank}"
    if not batch.exists():
        raise SystemExit(f"--rank: replica {at.rank} has no records in step {at.step}; choose another")
    request: messages.StoredGradientRequest = json.loads(batch.with_suffix(".json").read_bytes())
    with tempfile.TemporaryFile(dir=snapshot) as memory:
        _append(memory, batch)
        request["parameters"] = _append(memory, snapshot / "parameters")
        request["result"] = _append(memory, snapshot / "parameters")  # The gradient has the same size, and overwrites them.
        module = _build(snapshot, memory.fileno())
        step = module.step(request)
        debugging.debug_exceptions()
        debugging.stop_in_model()
        loss = module.gradient(step, request["seed"], request.get("step"))
    terms = module.totals.get("tokens", len(step.target))
    print(f"weir: the loss of replica {at.rank} in step {at.step} is {loss / max(terms, 1)}")


def _append(memory: IO[bytes], path: Path) -> messages.Region:
    """Copy a file to the next page of the memory."""
    offset = memory.seek(-memory.tell() % mmap.PAGESIZE, os.SEEK_CUR)
    with path.open("rb") as file:
        shutil.copyfileobj(file, memory)
    memory.flush()
    return {"offset": offset, "bytes": memory.tell() - offset}


def _build(snapshot: Path, memory: int) -> TrainedModule:
    request: messages.DescribeRequest = json.loads((snapshot / "describe.json").read_bytes())
    if size := (snapshot / "base").stat().st_size:
        request["base"] = {"path": str(snapshot / "base"), "offset": 0, "bytes": size}
    if request.get("device") and torch.cuda.is_available():
        request["device"] = "cuda:0"
    elif request.get("device"):
        print("weir: the job ran on a GPU, but this machine computes on its CPU")
        request["device"] = ""
    handlers = Handlers(lambda _: None)
    handlers.memory = memory
    handlers.describe(request)
    assert isinstance(handlers.module, TrainedModule)  # The cluster refuses pipelines and retrieval models.
    return handlers.module


if __name__ == "__main__":
    main()
