"""One small training loop, to which the arguments add habits of ordinary scripts. Each replica reports a result as JSON."""

import atexit
import copy
import json
import os
import time
from pathlib import Path
from typing import Any

import torch
import weir
from torch import nn, optim
from torch.utils.data import DataLoader, TensorDataset
from train import await_fault

EPOCHS, FAULT_STEP = 4, 34  # An epoch has 10 steps with two replicas.
LATE_STEP = 35  # After it, the replicas compare their state only in the last step.


class Kept:
    def __init__(self, **values: Any) -> None:
        self.load_state_dict(values)

    def state_dict(self) -> dict[str, Any]:
        return dict(vars(self))

    def load_state_dict(self, values: dict[str, Any]) -> None:
        vars(self).update(values)


def append(path: str, value: float) -> None:
    with Path(path).open("a") as file:
        file.write(f"{value}\n")


def inject_fault(habits: tuple[str, ...], directory: Path) -> None:
    if "interrupted" in habits and not (directory / "interrupted").exists():
        (directory / "interrupted").touch()
        Path(os.environ["WEIR_INTERRUPTED"]).touch()
        raise SystemExit
    await_fault()


def main(directory: str, *habits: str) -> None:
    rank, size = int(os.environ["WEIR_RANK"]), int(os.environ["WEIR_WORLD_SIZE"])
    x = torch.randn(160, 4, generator=torch.Generator().manual_seed(3))
    y = x.prod(1, keepdim=True).sign()
    torch.manual_seed(11 + rank * ("rank-seed" in habits))
    if "unseeded" in habits:
        torch.seed()  # Forks of one server would otherwise draw the same numbers.
    while "rank-seed" in habits and rank == 0 and not Path(directory, "started").exists():
        time.sleep(0.01)  # Replica 0 is the last to join.
    net = nn.Sequential(nn.Linear(4, 128), nn.Tanh(), nn.Dropout(0.1), nn.Linear(128, 128, bias=False), nn.Tanh(), nn.Linear(128, 1))
    other = nn.Linear(1, 1)
    if "unseeded" in habits:
        other.load_state_dict({"weight": torch.ones(1, 1), "bias": torch.zeros(1)})
    own = [p for p in net.parameters() if "matrix" not in habits or p is not net[3].weight]
    opt = weir.DistributedOptimizer(optim.AdamW(own, lr=0.002))
    if "in-model" in habits:
        net[0].add_module("other", other)
    second = optim.Adam([net[3].weight] if "matrix" in habits else other.parameters())
    loader = DataLoader(TensorDataset(x, y), 8, shuffle=True)
    length = len(loader) if "long-schedule" in habits else len(opt.batches(loader, seed=0))
    schedule = optim.lr_scheduler.CosineAnnealingLR(opt, EPOCHS * length)
    reader, best = Kept(offset=rank * len(x) // size), Kept(score=9, epoch=-1)
    average, module = Kept(shadow=[p.detach().clone() for p in net.parameters()]), copy.deepcopy(other).requires_grad_(False)
    opt.keep(best, average, module)
    opt.keep(reader, per_replica="shared-reader" not in habits)
    if rank == 0:
        Path("out").mkdir(exist_ok=True)
        log = Path("out/epochs.txt").open("w")  # noqa: SIM115 - It stays open and is never flushed, as in many scripts.
    else:
        Path(directory, "started").touch()

    for epoch in range(EPOCHS):
        for step, (a, b) in opt.batches(loader, seed=0):
            if step == FAULT_STEP and rank == 0:
                inject_fault(habits, Path(directory))
            a, b = torch.cat([a, x[reader.offset :][:2]]), torch.cat([b, y[reader.offset :][:2]])
            reader.offset += 2
            net.zero_grad()
            other.zero_grad()
            output = net(a)
            loss = nn.functional.mse_loss(other(output) if "critic" in habits else output, b)
            loss.backward()
            if "logs" in habits and rank == 0:
                append("out/before.csv", loss.item())
            try:
                opt.step(loss)
            except RuntimeError:
                if "late" not in habits or rank == 0:  # The job does not wait for another replica's error in the last step.
                    raise
            schedule.step()
            if "logs" in habits and rank == 0:
                append("out/after.csv", loss.item())
                Path("out/step.txt").write_text(f"{step}\n")
                torch.save(other.state_dict(), f"out/{step}.pt")
            if "probe" in habits:
                nn.functional.mse_loss(other(output.detach()), b).backward()
            if "same-data" in habits:
                other(torch.ones(1)).sum().backward()
            is_waiting = "late" in habits and step < LATE_STEP
            if not is_waiting and not {"matrix", "critic", "probe", "same-data"}.isdisjoint(habits):
                second.step()
            if "early-exit" in habits:
                return
            if "own-module" in habits:
                module.weight += rank
            for shadow, parameter in zip(average.shadow, net.parameters(), strict=True):
                shadow.lerp_(parameter.detach(), 0.1)
        if rank == 0:
            log.write(f"epoch {epoch}\n")
        if epoch > best.epoch:
            best.epoch, score = epoch, (3, 1, 2, 2)[epoch]
            if score < best.score:
                best.score = score
                if rank == 0:
                    torch.save(net.state_dict(), "out/best.pt")

    result = {"offset": reader.offset, "average": [shadow.double().sum().item() for shadow in average.shadow]}
    if rank == 0:
        log.close()
        result |= {"best": torch.load("out/best.pt")["3.weight"].double().sum().item(), "log": Path("out/epochs.txt").read_text()}
    Path(directory, f"{rank}.json").write_text(json.dumps(result))
    atexit._run_exitfuncs()  # A fork of the server does not exit normally.
