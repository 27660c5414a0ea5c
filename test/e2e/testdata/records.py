"""Go from a step to its records, for a language model and a custom loop, in Python and in the CLI."""

import json
import math
import subprocess
from pathlib import Path

import weir

MODULE = """
import torch

class Bigram(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.embed, self.head = torch.nn.Embedding(128, 8), torch.nn.Linear(8, 128)

    def prepare(self, records, training):
        return torch.tensor([list(text.encode()) for text in records["text"]])

    def forward(self, ids):
        loss = torch.nn.functional.cross_entropy(self.head(self.embed(ids[:, :-1])).flatten(0, 1), ids[:, 1:].flatten())
        return loss / (ids != ord("!")).all(), ids[:, 1:].numel()
"""
LOOP = """
import torch, weir

torch.manual_seed(1)
points = torch.randn(64, 2)
points[37] = 1e4
net = torch.nn.Linear(2, 1)
opt = weir.DistributedOptimizer(torch.optim.Adam(net.parameters()))
for epoch in range(2):
    for step, x in opt.batches(torch.utils.data.DataLoader(points, 4)):
        opt.zero_grad()
        loss = net(x).square().mean()
        loss.backward()
        opt.step(loss)
"""
STEPS = {
    "module": """
  split: {operator: split, with: {data: "${inputs.data}", text: [text], holdout: 0}}
  train:
    operator: train
    with: {data: "${steps.split.train}", model: {class: "bigram:Bigram", code: code}, order: file, epochs: 1,
           optimizer: {name: adam, learning_rate: 0.01},
           replicas: 2, workers: 1, servers: 1, batch: 2, accumulate: 2, checkpoint_every: 3}
""",
    "loop": """
  train: {operator: replicate, with: {command: [python3, loop.py], code: code, replicas: 2, workers: 1, servers: 1}}
""",
}
Path("code").mkdir()
Path("code/bigram.py").write_text(MODULE)
Path("code/loop.py").write_text(LOOP)
Path("texts.csv").write_text("text\n" + "".join("ab!d\n" if i == 37 else f"ab{i:02}\n" for i in range(64)))


def submit(name):
    Path("w.yaml").write_text(f"apiVersion: weir/v1\nkind: Workflow\nname: {name}\ninputs: {{data: {{type: file}}}}\nsteps:{STEPS[name]}")
    return weir.submit("w.yaml", {"data": "texts.csv"})


def cli(*arguments):
    return subprocess.run(["weir", *map(str, arguments)], stdout=subprocess.PIPE, text=True, check=True).stdout


failed = submit("module")
try:
    failed.wait(quiet=True)
except weir.RunFailed as error:
    assert "training step 5 is not finite because of record 38 (texts.csv:39)" in str(error), error
found = failed.records(quiet=True)
first = found["records"][0]
assert (found["step"], len(found["records"]), first["record"], first["line"], first["loss"]) == (5, 8, 38, 39, math.inf), found

suggested = cli("run", "records", failed.number).splitlines()[-1].split()
assert suggested == f"weir run fork {failed.number} --at 4 --skip-records 38".split(), suggested
assert "the fork skips record 38 (texts.csv:39)" in cli(*suggested[1:], "--watch")
fork = weir.Cluster().run("last")
parted = failed.diverge(fork, quiet=True)
assert (parted["step"], parted["tensors"]) == (5, ["embed.weight", "head.bias", "head.weight"]), parted
printed = json.loads(cli("run", "compare", "--diverge", failed.number, fork.number, "-o", "json"))
assert parted["differences"] and all(printed.get(name) == value for name, value in parted.items()), (printed, parted)

loop = submit("loop").wait(quiet=True)
found = loop.records(13, quiet=True)
assert [(r["index"], r["replica"]) for r in found["records"]] == [(i, i // 4 % 2) for i in (*range(36, 40), *range(32, 36))], found
assert "replica 1 has the largest gradient norm" in found["verdict"], found
assert math.isclose(found["loss"], loop.points()[12]["loss"], rel_tol=1e-6), found
