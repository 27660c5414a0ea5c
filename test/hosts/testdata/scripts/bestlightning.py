"""A Lightning script that loads its best checkpoint on every rank. The first epoch is the best."""

from pathlib import Path

import lightning
import torch
from lightning.pytorch.callbacks import ModelCheckpoint
from torch.utils.data import DataLoader


class Line(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Linear(3, 1)

    def training_step(self, x, _index):
        return (self.layer(x).squeeze(1) - x.sum(1)).square().mean()

    def validation_step(self, x, _index):
        self.log("val_loss", (self.layer(x).squeeze(1) + x.sum(1)).square().mean(), sync_dist=True)

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), lr=0.1)


lightning.seed_everything(1)
train, validation = DataLoader(torch.randn(64, 3), 8), DataLoader(torch.randn(32, 3), 8)
saver = ModelCheckpoint(monitor="val_loss")
trainer = lightning.Trainer(max_epochs=3, accelerator="cpu", devices=2, callbacks=[saver], logger=False)
trainer.fit(Line(), train, validation)
loss = trainer.validate(dataloaders=validation, ckpt_path="best")[0]["val_loss"]
weights = trainer.strategy.all_gather(Line.load_from_checkpoint(saver.best_model_path).layer.weight.detach())
if trainer.is_global_zero:
    Path("result.txt").write_text(f"{Path(saver.best_model_path).name} {loss:.4f} {weights}")
