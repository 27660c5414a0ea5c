"""Check that replays of programs start from the original initial values, and name the step at which they differ."""

import json
import subprocess
from pathlib import Path

# While this file exists, the programs compute another loss in step 6.
SWITCH = Path("switch").absolute()
MODULE = f"""
import os, random, torch

class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.parts = torch.nn.Sequential(torch.nn.Linear(2, 4), torch.nn.Linear(4, 1))
        torch.nn.init.constant_(self.parts[1].bias, random.SystemRandom().random())
        torch.nn.init.constant_(self.parts[0].bias.requires_grad_(False), random.SystemRandom().random())

    def forward(self, x):
        return self.parts(x)

    def pipeline_stages(self):
        return list(self.parts)

    def loss(self, outputs, target):
        is_sixth = bool((target == target.max()).any()) and target.max() > 3
        return torch.nn.functional.mse_loss(outputs, target) + float(is_sixth and os.path.exists("{SWITCH}"))
"""
LOOP = f"""
import os, torch, weir

net = torch.nn.Linear(2, 1)  # without a seed
features = torch.randn(12, 4, 2, generator=torch.Generator().manual_seed(1))
opt = weir.DistributedOptimizer(torch.optim.SGD(net.parameters(), lr=0.05))
for step in opt.steps(12):
    opt.zero_grad()
    loss = (net(features[step]) - float(step == 5 and os.path.exists("{SWITCH}"))).square().mean()
    loss.backward()
    opt.step(loss)
"""
SPEC = """
apiVersion: weir/v1
kind: Workflow
name: replays
inputs:
  data: {type: file, default: data.csv}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number, normalize: none, holdout: 0}}
  module:
    operator: train
    with: &module {data: "${steps.split.train}", model: {class: "net:Net", code: code}, optimizer: {name: sgd, learning_rate: 0.05},
                   replicas: 1, servers: 1, batch: 4, epochs: 1, order: file}
  pipeline:
    operator: train
    with: {<<: *module, workers: 1, model_parallel: {split: pipeline, shards: 2, micro_batches: 1}}
  loop:
    operator: replicate
    with: {command: [python3, loop.py], code: code, replicas: 1, servers: 1}
"""
Path("code").mkdir()
for name, text in {"code/net.py": MODULE, "code/loop.py": LOOP, "replays.yaml": SPEC}.items():
    Path(name).write_text(text)
Path("data.csv").write_text("a,b,y\n" + "".join(f"{i % 5 / 5},{i % 7 / 7},{9 if i == 21 else i % 3}\n" for i in range(48)))


def weir(*arguments, succeeds=True):
    result = subprocess.run(["weir", *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert (result.returncode == 0) == succeeds, result.stdout
    return result.stdout


def steps_of(run):
    return {step["name"]: step for step in json.loads(weir("run", "show", run, "-o", "json"))["steps"]}


weir("submit", "replays.yaml", "--watch")
parent = steps_of("1")
for step in "module", "pipeline", "loop":
    weir("run", "fork", "1", "--step", step, "--at", "2", "--watch")
    assert steps_of("last")[step]["outputs"]["digest"] == parent[step]["outputs"]["digest"], step
    assert f"{step}: 12 repeated steps verified" in weir("run", "show", "last")
assert "has set no seed" in weir("run", "show", "last") and "has set no seed" not in weir("run", "show", "1")

SWITCH.touch()
for step in "module", "pipeline", "loop":
    output = weir("run", "fork", "1", "--step", step, "--at", "8", "--watch", succeeds=False)
    assert "step 6 has the loss" in output and "likely cause" in output, output
output = weir("run", "records", "1", "--step", "loop", "--at", "6", succeeds=False)
assert "step 6 has the loss" in output and "cannot be examined" in output, output
