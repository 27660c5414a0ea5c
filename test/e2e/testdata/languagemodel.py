"""Check a language model, trained through the Python API, against one plain PyTorch process."""

import csv
import math
import random
import subprocess
import sys
from pathlib import Path

import torch
import weir

MODULE = """
import torch
from torch.nn import functional

class Bigram(torch.nn.Module):
    def __init__(self, max_length=20):
        super().__init__()
        torch.manual_seed(3)
        self.max_length = max_length
        self.embed, self.norm, self.head = torch.nn.Embedding(128, 8), torch.nn.LayerNorm(8), torch.nn.Linear(8, 128)

    def prepare(self, records, training):
        rows = [torch.tensor(list(text.encode()[: self.max_length])) for text in records["text"]]
        return torch.nn.utils.rnn.pad_sequence(rows, batch_first=True)

    def forward(self, ids):
        logits, labels = self.head(self.norm(self.embed(ids[:, :-1]))), ids[:, 1:]
        return functional.cross_entropy(logits.flatten(0, 1), labels.flatten(), ignore_index=0), (labels != 0).sum()
"""
REPLICAS, BATCH, ACCUMULATE, EPOCHS, RATE, DECAY, CLIP = 3, 2, 2, 2, 0.02, 0.5, 0.7
PER_STEP = REPLICAS * BATCH * ACCUMULATE

draw = random.Random(1)
texts = [
    "".join(draw.choices("abcde", k=draw.randint(2, 20))) for _ in range(3 * PER_STEP + 2)
]  # In the last step, one replica has no record.
# A text of one letter has no token to predict. These make up a replica, a first and a last micro-batch, and a whole step.
for index in [*range(6), 10, 11, *range(PER_STEP, 2 * PER_STEP)]:
    texts[index] = "a"
held_out = ["abcde", "a", "edcbaedcbaabab", "cc"]
for name, rows in {"train.csv": texts, "test.csv": held_out}.items():
    with Path(name).open("w", newline="") as file:
        csv.writer(file).writerows([["text"], *([text] for text in rows)])
Path("code").mkdir()  # The digest covers all files beside the module.
Path("code/bigram.py").write_text(MODULE)
sys.path.insert(0, "code")
from bigram import Bigram  # noqa: E402


@weir.workflow
def language(data: weir.Table = "train.csv", test: weir.Table = "test.csv"):
    parts = weir.steps.split(data=data, test=test, text=["text"])
    trained = weir.steps.train(
        data=parts.train, validation=parts.test, validate_every=4, model={"class": "bigram:Bigram", "code": "code"},
        optimizer={"name": "adam", "learning_rate": RATE, "weight_decay": DECAY}, no_decay=["bias", "norm"], clip_norm=CLIP,
        replicas=REPLICAS, batch=BATCH, accumulate=ACCUMULATE, workers=1, order="file", epochs=EPOCHS,
    )  # fmt: skip
    weir.steps.evaluate(data=parts.test, model=trained.model)
    weir.steps.export(model=trained.model, name="bigram")


def submit(settings):
    Path("language.yaml").write_text(language.yaml())
    return weir.submit("language.yaml", {"data": "train.csv", "test": "test.csv"}, settings=settings).wait(quiet=True)


def reference():
    """Return the module after training on whole steps, and the loss of each step that has tokens."""
    net = Bigram()
    decayed = [net.embed.weight, net.head.weight]
    exempt = [net.norm.weight, net.norm.bias, net.head.bias]
    optimizer = torch.optim.AdamW([{"params": decayed}, {"params": exempt, "weight_decay": 0}], lr=RATE, weight_decay=DECAY)
    losses = {}
    for step, first in enumerate([*range(0, len(texts), PER_STEP)] * EPOCHS, 1):
        loss, tokens = net(net.prepare({"text": texts[first : first + PER_STEP]}, True))
        if tokens:
            optimizer.zero_grad()
            loss.backward()
            torch.nn.utils.clip_grad_norm_(net.parameters(), CLIP)
            optimizer.step()
            losses[step] = loss.item()
    return net, losses


net, losses = reference()
run = submit({"train.workers": 3})
points = run.points("train")
torch.testing.assert_close({point["step"]: point["loss"] for point in points if "loss" in point}, losses, rtol=1e-5, atol=0)
subprocess.run(["weir", "model", "pull", "bigram", "pulled"], check=True)
torch.testing.assert_close(weir.load(Bigram, "pulled").state_dict(), net.state_dict(), rtol=0, atol=2e-5)

loss, tokens = (value.item() for value in net(net.prepare({"text": held_out}, False)))
assert (run["evaluate.tokens"], run["evaluate.records"]) == (tokens, len(held_out)), dict(run)
scores = [run["evaluate.loss"], run["train.score"], math.log(run["evaluate.perplexity"]), math.log(points[-1]["validation_perplexity"])]
torch.testing.assert_close(scores, [loss] * len(scores), rtol=1e-5, atol=0)

assert submit({})["train.digest"] == run["train.digest"], "the digest depends on the number of workers"

for command, text in [("model show bigram", "cannot be served"), ("deploy bigram", "not predictions"), ("run report", "has no report")]:
    result = subprocess.run(["weir", *command.split()], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert text in result.stdout and "weir predict" not in result.stdout, result

for settings, problem in [
    ({"train.no_decay": ["LayerNorm"]}, 'no trained parameter has "LayerNorm" in its name'),
    ({"train.model.arguments": {"max_length": 1}}, "forward returned 0 tokens for every record"),
]:
    try:
        submit(settings)
    except weir.RunFailed as error:
        assert problem in str(error), error
    else:
        raise AssertionError(f"{settings} was accepted")
