"""Lightning modules whose outputs depend on more than their state dicts."""

import lightning
import torch
from torch import nn


class Base(lightning.LightningModule):
    def training_step(self, batch):
        return self(batch).square().mean()

    def configure_optimizers(self):
        optimizer = torch.optim.SGD(self.parameters(), lr=0.01, momentum=0.5)
        return [optimizer], [torch.optim.lr_scheduler.StepLR(optimizer, 1)]


class Net(Base):
    def __init__(self, hidden=4, activation="relu", scale=1.0):
        super().__init__()
        self.save_hyperparameters()
        self.layers = nn.Sequential(nn.Linear(3, hidden), nn.Tanh() if activation == "tanh" else nn.ReLU(), nn.Linear(hidden, 1))

    def forward(self, x):
        return self.layers(x / self.hparams.scale)


class Shifted(Net):
    """It keeps a value in an entry of its own."""

    shift = 0.0

    def forward(self, x):
        return super().forward(x) + self.shift

    def on_save_checkpoint(self, checkpoint):
        checkpoint["shift"] = 2.5

    def on_load_checkpoint(self, checkpoint):
        self.shift = checkpoint["shift"]


class Grouped(Base):
    """It takes its hyperparameters as one dictionary."""

    def __init__(self, options):
        super().__init__()
        self.save_hyperparameters(options)
        self.layer = nn.Linear(3, 1)

    def forward(self, x):
        return self.layer(x / self.hparams.scale)
