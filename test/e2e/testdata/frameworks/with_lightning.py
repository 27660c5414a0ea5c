import os
from pathlib import Path

import faults
import lightning
import torch
import weir
from lightning.pytorch.callbacks import ModelCheckpoint
from lightning.pytorch.plugins.io import TorchCheckpointIO


class Module(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.layers = torch.nn.Sequential(torch.nn.Linear(5, 31), torch.nn.Dropout(0.2), torch.nn.Linear(31, 1))

    def on_train_start(self):
        faults.begin(self.global_step)

    def training_step(self, batch, index):
        faults.at("step", self.global_step + 1)
        loss = (self.layers(batch) - batch[:, :1]).square().mean()
        self.log("loss", loss)
        return loss

    def on_train_epoch_end(self):
        self.log("age", float(self.current_epoch), sync_dist=True)

    def configure_optimizers(self):
        return torch.optim.AdamW(self.parameters(), 0.01)


class TornWrites(TorchCheckpointIO):
    def save_checkpoint(self, checkpoint, path, storage_options=None):
        with Path(path).open("wb"):
            faults.at("save", checkpoint["global_step"])
        super().save_checkpoint(checkpoint, path, storage_options)


lightning.seed_everything(0)
loader = torch.utils.data.DataLoader(torch.randn(3 * 2 * faults.SAVE_EVERY, 5), batch_size=2, shuffle=True)
module, saver = Module(), ModelCheckpoint(weir.checkpoint().folder, monitor="age", save_top_k=-1, save_last=True)
trainer = lightning.Trainer(
    max_epochs=faults.STEPS // faults.SAVE_EVERY,
    accelerator="cpu",
    devices=int(os.environ["WORLD_SIZE"]),
    strategy="ddp",
    callbacks=[saver, weir.callbacks.LightningCallback(ordered=True)],
    plugins=[TornWrites()],
    logger=False,
    log_every_n_steps=2,
    enable_progress_bar=False,
)
trainer.fit(module, loader, ckpt_path="last")
assert "epoch=0" in saver.best_model_path and (faults.RANK > 0 or Path(saver.best_model_path).exists()), saver.best_model_path
faults.finish(module.parameters())
