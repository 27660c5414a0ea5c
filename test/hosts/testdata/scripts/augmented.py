"""Lightning with loader workers, random augmentation and a best model. No line is changed for Weir."""

import os

import common
import lightning
import torch
from lightning.pytorch.callbacks import ModelCheckpoint
from lightning.pytorch.loggers import CSVLogger
from torch.nn.functional import cross_entropy
from torch.utils.data import DataLoader


class Classifier(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.net = common.classifier()

    def training_step(self, batch, _index):
        loss = cross_entropy(self.net(batch[0]), batch[1])
        common.trace(batch[0], loss)
        self.log("loss", loss, on_epoch=True, sync_dist=True)
        return loss

    def validation_step(self, batch, _index):
        self.log("val_loss", cross_entropy(self.net(batch[0]), batch[1]), sync_dist=True)

    def configure_optimizers(self):
        optimizer = torch.optim.SGD(self.parameters(), lr=0.1, momentum=0.9)
        return [optimizer], [torch.optim.lr_scheduler.StepLR(optimizer, 1, 0.5)]


lightning.seed_everything(1, workers=True)
model = Classifier()
saver = ModelCheckpoint(monitor="val_loss", mode="max")  # so that the best model precedes the faults
devices = int(os.environ.get("WORLD_SIZE", "1"))
trainer = lightning.Trainer(max_epochs=3, accelerator="cpu", devices=devices, callbacks=[saver], logger=CSVLogger("."), log_every_n_steps=3)
trainer.fit(
    model,
    DataLoader(common.NoisyPoints(288, 0.1), 8, shuffle=True, num_workers=2, multiprocessing_context="fork"),
    DataLoader(common.NoisyPoints(48, 0), 8),
)
metrics = trainer.callback_metrics
if trainer.is_global_zero:
    common.result(last=model.state_dict(), best=torch.load(saver.best_model_path)["state_dict"], loss=[metrics["loss_epoch"]])
