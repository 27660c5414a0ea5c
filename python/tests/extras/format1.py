"""Resumes the checkpoints in format1.tar.gz, which release 1.1.0 has saved after step 8 of each `train_` function.

The checkpoints name the functions and their variables, so do not change them. Their sums are exact on every CPU.
"""

import json
import os
import random
import tarfile
import tempfile
from pathlib import Path

import restarts
import torch
import weir
from weir.reproducible import startup

shuffler = random.Random(3)


class Shuffled:
    """A source that draws from a generator of the script, which the two formats name differently."""

    def __iter__(self):
        return iter(shuffler.sample(range(1, 21), 20))


class Meter:
    total = 0


def build():
    model = torch.nn.Linear(1 << 14, 1)  # Its weight is too large to be stored in the pickle.
    for parameter in model.parameters():
        torch.nn.init.zeros_(parameter)
    optimizer = torch.optim.SGD(model.parameters(), lr=1)
    return model, optimizer, torch.optim.lr_scheduler.StepLR(optimizer, 5, 0.5)


def update(model, optimizer, scheduler, value):
    optimizer.zero_grad()
    model(torch.full((1 << 14,), float(value))).backward()
    optimizer.step()
    scheduler.step()
    with Path("log.txt").open("a") as log:
        print(value, model.weight[0, 0].item(), file=log)
    return value


def train_in_one_pass():
    model, optimizer, scheduler = build()
    meter, history = Meter(), []
    for index, value in weir.checkpoint().batches(Shuffled()):
        meter.total += update(model, optimizer, scheduler, value)
        if index == 2:
            early = meter.total  # Only the restore of format 1 brings it into the later checkpoints.
            Path("early.txt").write_text(str(early))
        history.append(meter.total)
    return early, history


def train_in_epochs():
    model, optimizer, scheduler = build()
    checkpoint, totals, begun = weir.checkpoint(), [], 0
    for _ in checkpoint.epochs(3):
        meter = Meter()
        begun += 1  # noqa: SIM113 - a restart runs this line again
        for _, value in checkpoint.batches(shuffler.sample(range(1, 9), 7)):
            meter.total += update(model, optimizer, scheduler, value * begun)
        totals.append(meter.total)
    return totals


def unpack(function, root):
    with tarfile.open(Path(__file__).with_name("format1.tar.gz")) as archive:
        archive.extractall(root, filter="data")
    (root / function.__name__).rename(root / "checkpoints")
    os.environ.update(WEIR_CHECKPOINTS=str(root / "checkpoints"), WEIR_COMMITS="", WEIR_CHECKPOINT_EVERY="4")
    return root / "checkpoints" / ".weir"


def stored_format(directory):
    (header,) = directory.glob("step-*/header")
    return json.loads(header.read_text())["format"]


def check_resumption(function, root):
    (record,), want, _ = restarts.run(function, root / "undisturbed", "never", [])
    stored = unpack(function, root / "resumed")
    assert stored_format(stored) == 1
    journals, got, warnings = restarts.run(function, root / "resumed", "4", [10, 14])
    assert [min(journal.weights) for journal in journals] == [9, 9, 13], journals
    assert all(journal.weights.items() <= record.weights.items() and not journal.lost for journal in journals), journals
    assert got == want and not warnings, (got, want, warnings)
    assert stored_format(stored) == 2 and not (stored / "objects").exists()
    # The agent reports "verified" only after an audit.
    assert ['"restore"' in (root / "resumed" / start / "0.journal").read_text() for start in "012"] == [False, False, True]


def check_forks(function, root):
    unpack(function, root / "revised")
    code, entries = restarts.launch(function, root / "revised" / "start", revised_after=8)
    assert code == 1 and "needs the same code" in entries[-1]["refusal"], entries
    unpack(function, root / "skipping")
    code, entries = restarts.launch(function, root / "skipping" / "start", skip_steps=[{"first": 10, "last": 10}])
    assert code == 0 and [entry["step"] for entry in entries[:2]] == [9, 10] and entries[0]["weights"] == entries[1]["weights"], entries


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        restarts.prepare(Path(temporary))
        startup.install()
        for train in train_in_one_pass, train_in_epochs:
            check_resumption(train, Path(temporary, train.__name__))
        check_forks(train_in_one_pass, Path(temporary))
