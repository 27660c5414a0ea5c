"""Loaders of many kinds, for restarts.py. Each has epochs of six steps, unless it is resumed early and late in one."""

import gc
import itertools
import os
import random
from pathlib import Path

import datasets
import lightning
import numpy as np
import torch
import transformers
import weir
from torch.utils.data import DataLoader, get_worker_info
from torchdata.stateful_dataloader import StatefulDataLoader
from transformers import Trainer

torch.set_num_threads(1)
gc.freeze()  # A collection in a fork would copy all pages.
PERSISTENT = {"num_workers": 2, "persistent_workers": True}
GENERATOR = random.Random(1)


class Jitter:
    """Creates its generator on first use, and counts its calls."""

    def __init__(self):
        self.generator, self.calls = None, 0

    def __call__(self):
        self.generator = self.generator or np.random.default_rng(get_worker_info().seed if get_worker_info() else 1)
        self.calls += 1
        return self.generator.random() + GENERATOR.random() + self.calls / 1000


class Records(torch.utils.data.Dataset):
    def __init__(self, count, transform=None):
        self.count, self.transform = count, transform or Jitter()

    def __len__(self):
        return self.count

    def __getitem__(self, index):
        with Path(os.environ["WEIR_JOURNAL"], "loads").open("a") as file:
            file.write(".")
        return {"x": torch.rand(2) + index / self.count + random.random() + np.random.rand() + self.transform()}


class Net(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.layers = torch.nn.Sequential(torch.nn.Linear(2, 9), torch.nn.Dropout())

    def forward(self, x):
        return {"loss": self.layers(x.float()).square().mean()}

    def training_step(self, batch):
        return self(**batch)

    def configure_optimizers(self):
        return torch.optim.Adam(self.parameters())


def fit(loader, validation=(), epochs=3):
    model, scores = Net(), []
    optimizer = model.configure_optimizers()
    for _ in weir.checkpoint().epochs(epochs):
        for _, batch in weir.checkpoint().batches(loader() if callable(loader) else loader):
            model(**batch)["loss"].backward()
            optimizer.step()
            optimizer.zero_grad()
        scores += [batch["x"].sum().item() for batch in itertools.islice(validation, 2)]
    return scores


def skip_in_a_plain_loop():
    fit(DataLoader(Records(160), 2, True, **PERSISTENT), epochs=2)


def skip_in_a_table_without_workers():
    records = Records(160)
    table = datasets.Dataset.from_dict({"i": range(160)}).with_transform(lambda rows: {"x": [records[i]["x"] for i in rows["i"]]})
    fit(DataLoader(table, 2, True), epochs=2)


def skip_in_trainer():
    settings = {f"dataloader_{name}": value for name, value in PERSISTENT.items()}
    settings.update(use_cpu=True, disable_tqdm=True, report_to="none", save_strategy="no")
    arguments = transformers.TrainingArguments("out", per_device_train_batch_size=2, num_train_epochs=2, **settings)
    Trainer(Net(), arguments, train_dataset=Records(160)).train()


def skip_in_lightning():
    lightning.Trainer(accelerator="cpu", max_epochs=2, barebones=True).fit(Net(), DataLoader(Records(160), 2, True, **PERSISTENT))


def train_with_an_unfinished_validation():
    return fit(DataLoader(Records(12), 2, True, **PERSISTENT), DataLoader(Records(20), **PERSISTENT))


def train_with_persistent_workers_behind_a_generator():
    loader = DataLoader(Records(12), 2, True, **PERSISTENT)

    def doubled():
        for batch in loader:
            yield {"x": 2 * batch["x"]}

    return fit(doubled)


def train_with_new_persistent_workers_in_each_epoch():
    return fit(lambda: DataLoader(Records(12), 2, True, **PERSISTENT))


def train_with_state_that_needs_a_replay():
    return fit(DataLoader(Records(12, itertools.count().__next__), 2, num_workers=1))


def train_with_a_growing_list_in_persistent_workers():
    seen = []
    return fit(DataLoader(Records(12, lambda: seen.append(1) or 0), 2, **PERSISTENT))


train_with_a_growing_list_in_persistent_workers.warning = "cannot hold dataset.transform.<seen>"
train_with_a_growing_list_in_persistent_workers.lost = ["dataset.transform.<seen> (persistent_workers)"]


def stream():
    return datasets.Dataset.from_dict({"i": range(12)}).to_iterable_dataset(num_shards=2)


def collate(rows):
    return {"x": torch.tensor([row["i"] for row in rows]) + torch.rand(2)}


def train_on_a_stateful_stream():
    return fit(StatefulDataLoader(stream(), 2, collate_fn=collate))


def train_on_a_shuffled_stateful_stream():
    return fit(StatefulDataLoader(stream().shuffle(seed=1, buffer_size=5), 2, collate_fn=collate))


def train_on_a_stateful_stream_with_a_worker():
    return fit(StatefulDataLoader(stream(), 2, collate_fn=collate, num_workers=1))
