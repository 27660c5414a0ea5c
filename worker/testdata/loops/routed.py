"""A module for the train operator in which some parameters get no gradient. It logs its batches for replay in plain PyTorch."""

import json
from pathlib import Path

import torch
from torch import nn


class Routed(nn.Module):
    def __init__(self, inputs: int, outputs: int, log: str = "") -> None:
        super().__init__()
        torch.manual_seed(1)
        self.log = log
        self.norm = nn.BatchNorm1d(inputs, momentum=None)
        self.twice = nn.BatchNorm1d(inputs, momentum=None, affine=False)
        self.heads = nn.ModuleList([nn.Linear(inputs, outputs), nn.Linear(inputs, outputs)])
        self.spare = nn.Parameter(torch.ones(1))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        self.batch = x
        return self.heads[int(x[0, 0] > 0)](self.norm(x) + self.twice(x) * self.twice(x.square()))

    def loss(self, outputs: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
        if self.log:
            with Path(self.log).open("a") as file:
                print(json.dumps([self.batch.tolist(), target.tolist()]), file=file)
        return nn.functional.cross_entropy(outputs, target.long())


def batches(log: str, steps: int) -> list[str]:
    """Returns the last logged batches. A batch that was computed twice counts once."""
    lines = Path(log).read_text().splitlines()
    return [line for line, after in zip(lines, [*lines[1:], None], strict=True) if line != after][-steps:]


def main(steps: str, directory: str, *logs: str) -> None:
    net = Routed(6, 3)
    optimizer = torch.optim.AdamW(net.parameters(), lr=0.01, weight_decay=0.1)
    for line in (line for log in logs for line in batches(log, int(steps))):
        x, target = map(torch.tensor, json.loads(line))
        optimizer.zero_grad()
        net.loss(net(x), target).backward()
        optimizer.step()
    state = {name: tensor.reshape(-1).tolist() for name, tensor in net.state_dict().items() if tensor.is_floating_point()}
    Path(directory, "0.json").write_text(json.dumps(state))
