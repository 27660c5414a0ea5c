"""The training script of weir bench script: `script.py ddp|fsdp|speed`, under Weir or under torchrun.

Under torchrun it saves with torch.distributed.checkpoint.async_save. Rank 0 prints the figures, which script.go reads.
"""

import json
import os
import resource
import statistics
import sys
import time
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path

import torch
import torch.distributed as dist
from transformer import ADAMW, JOB, Net, batch

EVERY = int(os.environ["WEIR_CHECKPOINT_EVERY"])
SECONDS = float(os.environ["BENCH_SECONDS"])
LAYERS, WIDTH = 20, 4 * JOB["width"]
SAVES, WARM_UP_STEPS = 4, 2


class WeirSaves:
    def __init__(self) -> None:
        import weir

        self.steps = weir.checkpoint().steps  # It finds the state in its caller's variables.

    def wait(self) -> None:
        while Path(os.environ["WEIR_COMMITS"], str(dist.get_rank())).exists():
            time.sleep(0.05)

    def staged_bytes(self) -> float:
        """Return this rank's part of the copy in the page cache."""
        return sum(path.stat().st_size for path in Path(os.environ["WEIR_CHECKPOINTS"]).rglob("*")) / dist.get_world_size()


class AsyncSaves:
    def __init__(self, model: torch.nn.Module, optimizer: torch.optim.Optimizer) -> None:
        self._model, self._optimizer = model, optimizer
        self._group = dist.new_group(backend="gloo")
        self._pending: Future[object] | None = None

    def steps(self, count: int) -> Iterator[int]:
        from torch.distributed.checkpoint import async_save
        from torch.distributed.checkpoint.state_dict import get_state_dict

        for step in range(count):
            if step > 0 and step % EVERY == 0:
                self.wait()
                state = dict(zip(("model", "optimizer"), get_state_dict(self._model, self._optimizer), strict=True))
                self._pending = async_save(state, checkpoint_id="checkpoint", process_group=self._group)
            yield step

    def wait(self) -> None:
        if self._pending:
            self._pending.result()

    def staged_bytes(self) -> float:
        return 0  # The copy is in the process.


def prepare(model: torch.nn.Module) -> tuple[torch.optim.Optimizer, WeirSaves | AsyncSaves]:
    optimizer = torch.optim.AdamW(model.parameters(), fused=True, **ADAMW)
    return optimizer, WeirSaves() if "WEIR_JOURNAL" in os.environ else AsyncSaves(model, optimizer)


def replicated(model: torch.nn.Module) -> torch.nn.Module:
    return torch.nn.parallel.DistributedDataParallel(model, gradient_as_bucket_view=True)


def sharded(model: torch.nn.Module) -> torch.nn.Module:
    from torch.distributed.fsdp import fully_shard

    mesh = dist.init_device_mesh("cpu", (dist.get_world_size(),))
    for module in *model.children(), model:
        fully_shard(module, mesh=mesh)
    return model


def update(optimizer: torch.optim.Optimizer, outputs: torch.Tensor) -> None:
    outputs.mean().backward()
    optimizer.step()
    optimizer.zero_grad()


def on_slowest_rank(seconds: float) -> float:
    value = torch.tensor(seconds)
    dist.all_reduce(value, dist.ReduceOp.MAX)
    return float(value)


def machine_cpu_seconds() -> float:
    user, nice, system = map(int, Path("/proc/stat").read_text().split()[1:4])
    return (user + nice + system) / os.sysconf("SC_CLK_TCK")


def measure_saves(model: torch.nn.Module) -> dict[str, float]:
    """Save after every step, and do nothing else until the checkpoint is stored."""
    optimizer, saves = prepare(model)
    gigabytes = 3 * sum(4 * parameter.numel() for parameter in model.parameters()) / 1e9
    pauses, costs, paused_at, cpu_before = [], [], 0.0, 0.0
    for step in saves.steps(SAVES + 1):
        if step > 0:
            pauses.append(on_slowest_rank(time.monotonic() - paused_at))
            saves.wait()
            dist.barrier()
            costs.append((machine_cpu_seconds() - cpu_before) / gigabytes)
        if step == SAVES:
            break
        update(optimizer, model(torch.randn(2, WIDTH)).square())
        dist.barrier()
        paused_at, cpu_before = time.monotonic(), machine_cpu_seconds()
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024 + saves.staged_bytes() / 2**20
    return {"first-pause": pauses[0], "pause": statistics.median(pauses[1:]), "cpu": statistics.median(costs[1:]), "memory": memory}


def measure_speed(model: torch.nn.Module) -> dict[str, float]:
    """Time one interval that begins with a save. Empty steps lead up to it, which halves the time of the benchmark."""
    optimizer, saves = prepare(model)
    idle = torch.optim.SGD([torch.zeros(1, requires_grad=True)])
    began_at = 0.0
    for step in saves.steps(2 * EVERY):
        if step < EVERY - WARM_UP_STEPS:
            idle.step()
            continue
        update(optimizer, model(batch(step, dist.get_rank())))
        if step < EVERY:
            began_at = time.monotonic()
        elif on_slowest_rank(time.monotonic() - began_at) >= SECONDS:
            break
    saves.wait()
    return {"steps": 60 * (step + 1 - EVERY) / (time.monotonic() - began_at)}


def main(job: str) -> None:
    torch.set_num_threads(1)
    dist.init_process_group("gloo")
    if job == "speed":
        figures = measure_speed(replicated(Net()))
    else:
        layers = torch.nn.Sequential(*(torch.nn.Linear(WIDTH, WIDTH) for _ in range(LAYERS)))
        figures = measure_saves(sharded(layers) if job == "fsdp" else replicated(layers))
    if dist.get_rank() == 0:
        print("figures", json.dumps(figures), flush=True)
    dist.barrier()
    dist.destroy_process_group()


if __name__ == "__main__":
    main(sys.argv[1])
