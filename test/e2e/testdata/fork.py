"""Check forks of a module and of a custom loop against plain PyTorch loops that make the same changes."""

import csv
import subprocess
import sys
import warnings
from pathlib import Path

import torch
import weir

MODULE = """
import torch

class Net(torch.nn.Sequential):
    def __init__(self):
        torch.manual_seed(3)
        super().__init__(torch.nn.Linear(2, 8), torch.nn.Tanh(), torch.nn.Linear(8, 2))

def data():
    features = torch.randn(96, 2, generator=torch.Generator().manual_seed(1))
    return features, (features[:, 0] * features[:, 1] > 0).long()
"""
LOOP = """
import torch, weir
from net import Net, data

net, (features, labels) = Net(), data()
opt = weir.DistributedOptimizer(torch.optim.Adam(net.parameters(), lr=0.05))
for step in opt.steps(12, seed=0):
    rows = slice(8 * step + 4 * opt.rank, 8 * step + 4 * opt.rank + 4)
    opt.zero_grad()
    torch.nn.functional.cross_entropy(net(features[rows]), labels[rows]).backward()
    opt.step()
if opt.rank == 0:
    torch.save(net.state_dict(), "net.pt")
"""
SPEC = """
apiVersion: weir/v1
kind: Workflow
name: forks
inputs:
  data: {type: file, default: data.csv}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, classes: [0, 1], normalize: none, holdout: 0}}
  train:
    operator: train
    with: {data: "${steps.split.train}", model: {class: "net:Net", code: code}, optimizer: {name: adam, learning_rate: 0.05},
           replicas: 2, workers: 1, servers: 1, batch: 4, epochs: 1, order: file, checkpoint_every: 4}
  export: {operator: export, with: {model: "${steps.train.model}", name: net}}
  loop:
    operator: replicate
    with: {command: [python3, loop.py], code: code, files: {net: net.pt}, replicas: 2, workers: 1, servers: 1, checkpoint_every: 4}
"""
Path("code").mkdir()
for name, text in {"code/net.py": MODULE, "code/loop.py": LOOP, "forks.yaml": SPEC}.items():
    Path(name).write_text(text)
sys.path.insert(0, "code")
from net import Net, data  # noqa: E402

features, labels = data()
with Path("data.csv").open("w", newline="") as file:
    csv.writer(file).writerows([["a", "b", "y"], *([*row, label] for row, label in zip(features.tolist(), labels.tolist(), strict=True))])


def reference(at, rate, clip, skipped_steps, skipped_record=None):
    net = Net()
    optimizer = torch.optim.Adam(net.parameters(), lr=0.05)
    for step in sorted(set(range(1, 13)) - skipped_steps):
        rows = [row for row in range(8 * step - 8, 8 * step) if row + 1 != skipped_record]
        optimizer.zero_grad()
        torch.nn.functional.cross_entropy(net(features[rows]), labels[rows]).backward()
        if step > at:
            optimizer.param_groups[0]["lr"] = rate
            torch.nn.utils.clip_grad_norm_(net.parameters(), clip)
        optimizer.step()
    return net.state_dict()


trunk = weir.submit("forks.yaml").wait(quiet=True)

settings = {"train.optimizer.learning_rate": 0.01, "train.clip_norm": 0.2}
fork = trunk.fork(6, step="train", skip_steps=[range(8, 10)], skip_records=[75], settings=settings, publish=True).wait(quiet=True)
subprocess.run(["weir", "model", "pull", "net", "pulled"], check=True)
torch.testing.assert_close(weir.load(Net, "pulled").state_dict(), reference(6, 0.01, 0.2, {8, 9}, 75), rtol=0, atol=1e-5)
subprocess.run(["weir", "run", "reproduce", str(fork.number)], check=True)

fork = trunk.fork(6, step="loop", skip_steps=[8], settings={"loop.clip_norm": 0.2}).wait(quiet=True)
torch.testing.assert_close(torch.load(fork.save("loop.net", "forked.pt")), reference(6, 0.05, 0.2, {8}), rtol=0, atol=1e-5)

with warnings.catch_warnings(record=True) as caught:
    warnings.simplefilter("always")
    trunk.retry(settings={"loop.clip_norm": 0.2}).cancel()
advice = "discards 12 training steps; to keep them and apply the change only from there on, run instead: weir run fork 1 --step loop"
assert any(advice in str(warning.message) for warning in caught), [str(warning.message) for warning in caught]
