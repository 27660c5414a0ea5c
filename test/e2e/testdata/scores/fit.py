"""One trial of a sweep. Its arguments are the framework, the model that it keeps, the learning rate, the batches at
which it diverges and is killed (or 0), and a file that records the kill.
"""

import copy
import math
import os
import signal
import sys
from pathlib import Path

import torch
import weir
from problem import TRAIN, VALIDATION
from torch.utils.data import DataLoader, TensorDataset
from weir._task import commits

FRAMEWORK, KEEPS, RATE, NAN_AT, KILL_AT, MARKER = *sys.argv[1:3], float(sys.argv[3]), int(sys.argv[4]), int(sys.argv[5]), Path(sys.argv[6])
EPOCHS, BATCH = 16, 12
Path("out").mkdir(exist_ok=True)


class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.linear = torch.nn.Linear(24, 1)
        self.register_buffer("batches", torch.tensor(0))
        for parameter in self.parameters():
            torch.nn.init.zeros_(parameter)

    def forward(self, x, labels):
        loss = (self.linear(x)[:, 0] - labels).square().mean()
        if self.training:
            self.batches += 1
            if self.batches == KILL_AT and not MARKER.exists():
                MARKER.touch()
                commits.await_background(through_failures=False)
                os.kill(os.getpid(), signal.SIGKILL)
            if self.batches == NAN_AT:
                loss = loss * math.nan
        return {"loss": loss}


def with_trainer():
    import transformers

    arguments = transformers.TrainingArguments(
        "checkpoints", learning_rate=RATE, optim="sgd", lr_scheduler_type="constant", max_grad_norm=0, num_train_epochs=EPOCHS,
        per_device_train_batch_size=BATCH, per_device_eval_batch_size=64, eval_strategy="epoch", save_strategy="epoch", save_total_limit=1,
        load_best_model_at_end=KEEPS in ("restored", "untrained"), disable_tqdm=True, report_to=[], use_cpu=True,
    )  # fmt: skip
    train, validation = ([{"x": x, "labels": y} for x, y in zip(*data, strict=True)] for data in (TRAIN, VALIDATION))
    trainer = transformers.Trainer(Net(), arguments, train_dataset=train, eval_dataset=validation)
    if "WEIR_JOURNAL" not in os.environ:
        trainer.args.output_dir = str(weir.checkpoint().folder)
        trainer.add_callback(weir.callbacks.TrainerCallback())
    if KEEPS == "untrained":
        trainer.save_model("out")
    trainer.train()
    if KEEPS != "untrained":
        trainer.save_model("out")


def with_lightning():
    import lightning.pytorch as pl

    class Module(Net, pl.LightningModule):
        def training_step(self, batch):
            return self(*batch)["loss"]

        def validation_step(self, batch):
            self.log("eval_loss", self(*batch)["loss"])

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), RATE)

    monitor = None if KEEPS == "last" else "eval_loss"
    saver = pl.callbacks.ModelCheckpoint("out", "best" if monitor else "last", monitor=monitor, save_last=KEEPS == "both")
    trainer = pl.Trainer(max_epochs=EPOCHS, accelerator="cpu", callbacks=[saver], enable_progress_bar=False, enable_model_summary=False)
    trainer.fit(Module(), DataLoader(TensorDataset(*TRAIN), BATCH), DataLoader(TensorDataset(*VALIDATION), 64))
    if KEEPS == "both":  # Some versions update it only together with the best checkpoint.
        trainer.save_checkpoint("out/last.ckpt")


def with_loop():
    net = Net()
    optimizer, loader = torch.optim.SGD(net.parameters(), RATE), DataLoader(TensorDataset(*TRAIN), BATCH)
    best = {"loss": math.inf, "state": copy.deepcopy(net.state_dict())}
    checkpoint = weir.checkpoint()
    for epoch in checkpoint.steps(EPOCHS) if "WEIR_JOURNAL" in os.environ else range(EPOCHS):
        net.train()
        for batch in loader:
            optimizer.zero_grad()
            net(*batch)["loss"].backward()
            optimizer.step()
        if KEEPS == "unevaluated" and epoch > 3:
            continue
        loss = net.eval()(*VALIDATION)["loss"].item()
        weir.report(epoch, eval_loss=loss)
        if loss < best["loss"]:
            best.update(loss=loss, state=copy.deepcopy(net.state_dict()))
            if KEEPS in ("best", "both"):
                torch.save({"state_dict": net.state_dict(), "optimizer": optimizer.state_dict()}, "out/best.pt")
    if KEEPS == "restored":
        net.load_state_dict(best["state"])
    if KEEPS == "copied":
        torch.save(best["state"], "out/best.pt")
    elif KEEPS != "best":
        torch.save(net.state_dict(), "out/last.pt")


{"trainer": with_trainer, "lightning": with_lightning, "loop": with_loop}[FRAMEWORK]()
