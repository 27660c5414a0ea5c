"""Check a module that is trained as a pipeline against one plain PyTorch process: check.py DATA TEST."""

import subprocess
import sys
from pathlib import Path

import torch
import weir

HERE = Path(__file__).parent
sys.path.insert(0, str(HERE / "code"))
from net import Transformer  # noqa: E402

data, test = sys.argv[1:]
texts, held_out = (Path(name).read_text().splitlines()[1:] for name in (data, test))
PER_STEP = 16  # With 50 records, the second replica has none in the last step.
settings = {"train.replicas": 2, "train.workers": 3, "train.model.arguments": {"dropout": 0}}
run = weir.submit(HERE / "pipeline.yaml", {"data": data, "test": test}, settings=settings).wait(quiet=True)

net = Transformer(dropout=0)
optimizer = torch.optim.AdamW(net.parameters(), lr=0.001, weight_decay=0.1)
losses = {}
for step, first in enumerate(range(0, len(texts), PER_STEP), 1):
    loss, _ = net(net.prepare({"text": texts[first : first + PER_STEP]}, True))
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()
    losses[step] = loss.item()
torch.testing.assert_close({point["step"]: point["loss"] for point in run.points("train") if "loss" in point}, losses, rtol=1e-5, atol=0)

loss, tokens = (value.item() for value in net(net.prepare({"text": held_out}, False)))
torch.testing.assert_close([run["evaluate.loss"], run["evaluate.tokens"]], [loss, tokens], rtol=1e-5, atol=0)

subprocess.run(["weir", "model", "pull", "pipeline", "pulled"], check=True)
loaded = weir.load(Transformer, "pulled")
torch.testing.assert_close(loaded(net.prepare({"text": held_out}, False))[0].item(), loss, rtol=1e-5, atol=0)
assert torch.equal(loaded.embed.positions.weight, net.embed.positions.weight), "a frozen parameter has changed"
