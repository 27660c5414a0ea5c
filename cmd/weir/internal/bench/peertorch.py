"""A reference for weir bench peers: the job of a train step as a plain PyTorch loop with fused optimizers. See peerloop.go.

A variant is PROCESSESxTHREADS. Several processes use DistributedDataParallel, and divide each batch among them.
"""

import itertools
import json
import math
import multiprocessing
import multiprocessing.connection
import os
import sys
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import torch
import torch._dynamo  # The first optimizer would otherwise import it in each forked process, which takes seconds.
from torch import Tensor, nn

WARM_UP_STEPS = 5
PILOT_SHARE = 0.1  # of the training steps, on which the variants are compared
FACTOR_SCALE = 0.05  # as in model/table.go


class Job:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.shape: dict[str, int] = json.loads((directory / "shape.json").read_text())
        self.settings: dict[str, Any] = json.loads((directory / "train.json").read_text())
        self.model: dict[str, Any] = self.settings.get("model", {})
        self.batch: int = self.settings["batch"] * self.settings["replicas"]

    def read(self, name: str, dtype: torch.dtype) -> Tensor:
        return torch.frombuffer(bytearray((self.directory / name).read_bytes()), dtype=dtype)

    def records(self, name: str) -> tuple[Tensor, Tensor]:
        """Returns the inputs and labels of a set."""
        labels = self.read(f"{name}.labels", torch.int32)
        if self.shape["categories"]:
            return self.read(f"{name}.categories", torch.int32).long().view(len(labels), -1), labels.float()
        return self.read(f"{name}.features", torch.float32).view(len(labels), -1), labels.long()

    def batches(self, inputs: Tensor, labels: Tensor, rank: int, ranks: int) -> Iterator[tuple[Tensor, Tensor]]:
        generator = torch.Generator().manual_seed(1)
        for _ in range(self.settings["epochs"]):
            if self.settings["order"] == "file":
                yield from zip(inputs.split(self.batch), labels.split(self.batch), strict=True)
                continue
            for batch in torch.randperm(len(labels), generator=generator).split(self.batch):
                own = batch.tensor_split(ranks)[rank]
                yield inputs.index_select(0, own), labels.index_select(0, own)


class Images(nn.Module):
    """Views records as images of one channel, in the memory format in which CPUs convolve fastest."""

    def __init__(self, height: int, width: int) -> None:
        super().__init__()
        self.height, self.width = height, width

    def forward(self, x: Tensor) -> Tensor:
        return x.view(-1, self.height, self.width, 1).permute(0, 3, 1, 2)


def network(model: dict[str, Any], inputs: int, outputs: int) -> nn.Module:
    net = nn.Sequential(Images(*model["image"])) if model.get("image") else nn.Sequential()
    for layer in [*model["layers"], {"type": "dense", "units": outputs}]:
        shape = net(torch.zeros(1, inputs)).shape[1:]
        if layer["type"] == "max_pool":
            net.insert(len(net) - 1, nn.MaxPool2d(layer["size"]))  # Before the ReLU, it gives the same result with less work.
        elif layer["type"] == "conv2d":
            net.extend([nn.Conv2d(shape[0], layer["units"], layer["size"]), nn.ReLU(inplace=True)])
        else:
            net.extend([nn.Flatten(), nn.Linear(shape.numel(), layer["units"]), nn.ReLU(inplace=True)])
    for name, parameter in net.named_parameters():
        if name.endswith("weight"):
            nn.init.kaiming_uniform_(parameter)
    return net[:-1].to(memory_format=torch.channels_last)


class LogisticRegression(nn.Module):
    def __init__(self, job: Job) -> None:
        super().__init__()
        self.weights = nn.Parameter(torch.zeros(job.shape["keys"] + 1))
        self.bias = nn.Parameter(torch.zeros(1))

    def forward(self, x: Tensor) -> Tensor:
        return self.weights.index_select(0, x.flatten()).view(x.shape).sum(1) + self.bias


class FactorizationMachine(nn.Module):
    """With layers, it is DeepFM. The table is so small that dense gradients and a fused optimizer beat sparse ones."""

    def __init__(self, job: Job) -> None:
        super().__init__()
        factors, rows = job.model["factors"], job.shape["keys"] + 1
        self.weights = nn.Parameter(torch.zeros(rows))
        self.factors = nn.Parameter(torch.empty(rows, factors).uniform_(-FACTOR_SCALE, FACTOR_SCALE))
        self.factors.data[-1] = 0  # for keys that the training set lacks
        self.bias = nn.Parameter(torch.zeros(1))
        self.layers = network(job.model, job.shape["categories"] * factors, 1) if job.model.get("layers") else None

    def forward(self, x: Tensor) -> Tensor:
        keys = x.flatten()
        factors = self.factors.index_select(0, keys).view(*x.shape, -1)
        sums, flat = factors.sum(1), factors.flatten(1)
        logits = self.weights.index_select(0, keys).view(x.shape).sum(1) + ((sums * sums).sum(1) - (flat * flat).sum(1)) / 2
        return logits + (self.bias if self.layers is None else self.layers(flat).squeeze(1))


def optimizer(spec: dict[str, Any], parameters: Iterable[Tensor]) -> torch.optim.Optimizer:
    if spec["name"] == "momentum":
        return torch.optim.SGD(parameters, spec["rate"], momentum=0.9, fused=True)
    return {"adagrad": torch.optim.Adagrad, "adam": torch.optim.Adam}[spec["name"]](parameters, spec["rate"], fused=True)


def build(job: Job) -> tuple[nn.Module, list[torch.optim.Optimizer]]:
    torch.manual_seed(1)
    if not job.shape["categories"]:
        net = network(job.model, job.shape["features"], job.shape["classes"])
    elif job.model.get("factors"):
        net = FactorizationMachine(job)
    else:
        net = LogisticRegression(job)
    if isinstance(net, FactorizationMachine) and net.layers is not None:
        table = optimizer(job.settings["table"]["optimizer"], [net.weights, net.factors])
        return net, [table, optimizer(job.settings["optimizer"], net.layers.parameters())]
    return net, [optimizer(job.settings["optimizer"], net.parameters())]


def loss_of(outputs: Tensor, labels: Tensor) -> Tensor:
    loss = nn.functional.binary_cross_entropy_with_logits if outputs.dim() == 1 else nn.functional.cross_entropy
    return loss(outputs, labels)


def train(job: Job, batches: Iterable[tuple[Tensor, Tensor]]) -> tuple[nn.Module, float]:
    """Returns a new trained model and the duration of the loop."""
    net, optimizers = build(job)
    forward = nn.parallel.DistributedDataParallel(net, gradient_as_bucket_view=True) if torch.distributed.is_initialized() else net
    began = time.perf_counter()
    for inputs, labels in batches:
        loss_of(forward(inputs), labels).backward()
        for each in optimizers:
            each.step()
            each.zero_grad()
    return net, time.perf_counter() - began


@torch.no_grad()
def evaluate(job: Job, net: nn.Module) -> dict[str, float]:
    inputs, labels = job.records("test")
    outputs = torch.cat([net(batch) for batch in inputs.split(1024)])
    predicted = outputs > 0 if outputs.dim() == 1 else outputs.argmax(1)
    return {"log_loss": float(loss_of(outputs, labels)), "accuracy": float((predicted == labels).float().mean())}


def exit_with_parent() -> None:
    parent = multiprocessing.parent_process()
    assert parent is not None
    parent.join()
    os._exit(1)


def run_rank(job: Job, rank: int, ranks: int, threads: int, share: float, scratch: Path) -> None:
    threading.Thread(target=exit_with_parent, daemon=True).start()
    torch.set_num_threads(threads)
    if ranks > 1:
        os.environ["GLOO_SOCKET_IFNAME"] = "lo0" if sys.platform == "darwin" else "lo"
        store = torch.distributed.FileStore(str(scratch / "rendezvous"), ranks)
        torch.distributed.init_process_group("gloo", store=store, rank=rank, world_size=ranks)
    inputs, labels = job.records("train")
    steps = math.ceil(share * job.settings["epochs"] * math.ceil(len(labels) / job.batch))
    train(job, itertools.islice(job.batches(inputs, labels, rank, ranks), WARM_UP_STEPS))
    net, seconds = train(job, itertools.islice(job.batches(inputs, labels, rank, ranks), steps))
    if ranks > 1:
        torch.distributed.barrier()
    if rank == 0:
        (scratch / "result").write_text(json.dumps({"seconds": seconds} | (evaluate(job, net) if share == 1 else {})))


def run(job: Job, variant: str, share: float) -> dict[str, float]:
    """Runs a share of the training steps in forked processes, so that PyTorch is imported once for all variants."""
    ranks, threads = map(int, variant.split("x"))
    with tempfile.TemporaryDirectory(dir=job.directory) as scratch:
        fork = multiprocessing.get_context("fork")
        processes = [fork.Process(target=run_rank, args=(job, r, ranks, threads, share, Path(scratch)), daemon=True) for r in range(ranks)]
        for process in processes:
            process.start()
        running = {process.sentinel: process for process in processes}
        while running:
            process = running.pop(multiprocessing.connection.wait(running)[0])
            process.join()
            if process.exitcode:
                sys.exit(f"a training process exited with code {process.exitcode}")
        return json.loads(Path(scratch, "result").read_text())


def main(job: Job, cores: int, variant: str) -> None:
    if not variant:
        variants = [f"1x{threads}" for threads in sorted({1, min(2, cores), cores})]
        if not job.shape["categories"]:  # DDP would send the whole table in every step.
            variants.append(f"2x{max(cores // 2, 1)}")
        variant = min(variants, key=lambda each: run(job, each, PILOT_SHARE)["seconds"])
    ranks, threads = variant.split("x")
    description = f"fused optimizer, {'' if ranks == '1' else f'DDP, {ranks} processes of '}{threads} thread{'s' * (threads != '1')}"
    print(json.dumps({**run(job, variant, 1), "variant": variant, "description": description}))


if __name__ == "__main__":
    main(Job(Path(sys.argv[1])), int(sys.argv[2]), sys.argv[3])
