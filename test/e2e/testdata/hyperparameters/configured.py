"""A Hydra script that trains with Lightning."""

import argparse

import hydra
import lightning
import torch

argparse.ArgumentParser._check_help = lambda *_: None  # Hydra 1.3 fails this check of Python 3.14, also without Weir.


class Model(lightning.LightningModule):
    def __init__(self, optimizer, width=3):
        super().__init__()
        self.save_hyperparameters()
        self.layer = torch.nn.Linear(2, width)

    def training_step(self, batch):
        return self.layer(batch).sum()

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), lr=self.hparams.optimizer.lr)


@hydra.main(config_path=".", config_name="configured", version_base=None)
def main(config):
    trainer = lightning.Trainer(max_epochs=config.epochs, logger=False, enable_checkpointing=False, enable_progress_bar=False)
    trainer.fit(Model(config.optimizer), torch.utils.data.DataLoader(torch.ones(4, 2)))


main()
