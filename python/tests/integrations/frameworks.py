"""Unchanged uses of Trainer, Lightning, Accelerate and torchdata, for restarts.py. Each has epochs of six steps."""

import accelerate
import lightning
import torch
import transformers
import weir
from lightning.pytorch.callbacks import EarlyStopping, ModelCheckpoint, StochasticWeightAveraging
from lightning.pytorch.loggers import CSVLogger
from torch.utils.data import DataLoader
from torchdata.stateful_dataloader import StatefulDataLoader
from transformers import Trainer, TrainingArguments

torch.set_num_threads(1)
POINTS = torch.randn(24, 5)


class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.layers = torch.nn.Sequential(torch.nn.Linear(5, 9), torch.nn.Dropout(), torch.nn.Linear(9, 1))

    def forward(self, x, labels):
        return {"loss": (self.layers(x) - labels).square().mean()}


class Stream(torch.utils.data.IterableDataset):
    def __iter__(self):
        return iter(POINTS[torch.randperm(24)])


def collate(points):
    x = torch.stack(points)
    return {"x": x + torch.randn_like(x), "labels": x[:, :1]}


def total(model):
    return [p.double().sum().item() for p in model.parameters()]


def fit_trainer(data, callbacks=None, calls=1, **settings):
    defaults = {"per_device_train_batch_size": 2, "gradient_accumulation_steps": 2, "learning_rate": 0.05, "logging_steps": 5}
    arguments = TrainingArguments(
        "out", use_cpu=True, disable_tqdm=True, report_to="none", remove_unused_columns=False, **defaults | settings
    )
    trainer = Trainer(Net(), arguments, collate, data, list(POINTS), callbacks=callbacks)
    results = [trainer.train()[:2] for _ in range(calls)]
    return results, [(log["step"], log.get("loss"), log.get("eval_loss")) for log in trainer.state.log_history], total(trainer.model)


def train_trainer_until_it_stops_early():
    stopper = transformers.EarlyStoppingCallback(3, early_stopping_threshold=100)
    best = {"load_best_model_at_end": True, "greater_is_better": True, "save_total_limit": 1}
    return fit_trainer(list(POINTS), [stopper], num_train_epochs=9, eval_strategy="epoch", save_strategy="epoch", **best)


def train_trainer_on_a_stream():
    return fit_trainer(Stream(), max_steps=18)


def train_trainer_twice():
    return fit_trainer(list(POINTS), calls=2, max_steps=9)


train_trainer_twice.warning = "repeats the loops that had finished"


class Module(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.net = Net()
        self.losses = []

    def training_step(self, batch):
        loss = self.net(**batch)["loss"]
        self.log("loss", loss, on_epoch=True)
        if self.global_step % 6 == 0:  # Not again in this epoch after a restart.
            self.log("first_loss", loss, on_epoch=True)
        self.losses.append(loss.item())
        return loss

    def validation_step(self, batch):
        self.log("val_loss", self.net(**batch)["loss"])

    def configure_optimizers(self):
        optimizer = torch.optim.Adam(self.parameters(), 0.05)
        plateau = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, "max", patience=0)
        return {"optimizer": optimizer, "lr_scheduler": {"scheduler": plateau, "monitor": "loss_epoch"}}


def fit_lightning(loader, callbacks=(), **settings):
    module, saver = Module(), ModelCheckpoint(monitor="val_loss", mode="max")
    trainer = lightning.Trainer(
        accelerator="cpu", callbacks=[saver, *callbacks], logger=CSVLogger("."), log_every_n_steps=2, accumulate_grad_batches=2, **settings
    )
    trainer.fit(module, loader, DataLoader(POINTS, 12, collate_fn=collate))
    return module.losses, total(module), total(Module.load_from_checkpoint(saver.best_model_path))


def train_lightning_until_it_stops_early():
    stopper = EarlyStopping("val_loss", min_delta=100, patience=9)
    return fit_lightning(DataLoader(POINTS, 2, True, collate_fn=collate), [stopper], max_epochs=9, val_check_interval=4)


def train_lightning_with_weight_averaging():
    return fit_lightning(DataLoader(POINTS, 2, True, collate_fn=collate), [StochasticWeightAveraging(0.01, 2)], max_epochs=4)


def train_lightning_on_a_stream():
    return fit_lightning(DataLoader(Stream(), 2, collate_fn=collate), max_steps=17)


def run_loop(model, optimizer, loader):
    for _ in weir.checkpoint().epochs(3):
        for _, batch in weir.checkpoint().batches(loader):
            model(**batch)["loss"].backward()
            optimizer.step()
            optimizer.zero_grad()
    return total(model)


def train_with_accelerate():
    model, loader = Net(), DataLoader(POINTS, 4, True, collate_fn=collate)
    return run_loop(*accelerate.Accelerator(cpu=True).prepare(model, torch.optim.Adam(model.parameters()), loader))


def train_with_a_stateful_loader():
    model = Net()
    return run_loop(model, torch.optim.Adam(model.parameters()), StatefulDataLoader(POINTS, 4, True, collate_fn=collate))
