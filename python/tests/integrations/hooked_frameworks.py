"""Trainer and Lightning, for extras/broken_hooks.py."""

import lightning
import torch
import transformers
import weir.reproducible.trainer  # noqa: F401  # imported once for all starts
from torch.utils.tensorboard import SummaryWriter

torch.set_num_threads(1)
DATA = [{"x": row} for row in torch.randn(12, 5)]


class Network(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.layers = torch.nn.Sequential(torch.nn.Linear(5, 4), torch.nn.Dropout(), torch.nn.Linear(4, 1))

    def forward(self, x):
        return {"loss": self.layers(x).square().mean()}

    def training_step(self, batch, _):
        loss = self(**batch)["loss"]
        self.log("loss", loss, on_epoch=True)
        return loss

    def configure_optimizers(self):
        return torch.optim.Adam(self.parameters())


def train_with_trainer():
    model = Network()
    settings = {"use_cpu": True, "report_to": [], "disable_tqdm": True, "logging_steps": 2, "save_strategy": "no"}
    arguments = transformers.TrainingArguments("out", num_train_epochs=2, per_device_train_batch_size=4, **settings)
    transformers.Trainer(model, arguments, train_dataset=DATA).train()
    with SummaryWriter("events") as writer:
        writer.add_scalar("score", 1)
        writer.add_scalars("scores", {"test": 1})
    return [parameter.tolist() for parameter in model.parameters()]


def train_with_lightning():
    model = Network()
    settings = {"enable_progress_bar": False, "enable_checkpointing": False, "enable_model_summary": False, "log_every_n_steps": 2}
    trainer = lightning.Trainer(accelerator="cpu", max_epochs=2, logger=lightning.pytorch.loggers.CSVLogger("out"), **settings)
    trainer.fit(model, torch.utils.data.DataLoader(DATA, 4, shuffle=True))
    return [parameter.tolist() for parameter in model.parameters()]
