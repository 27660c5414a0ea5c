"""Scripts whose arguments stand for changes of their code, for revisions.py. An epoch has six steps."""

import time

import lightning.pytorch as pl
import torch
import transformers.trainer
import weir


def plain(epochs=3, rate=0.1, width=4, schedule="", name="total", initial=0.0, limit=1, is_frozen=False, beta=0.9):
    net = torch.nn.Sequential(torch.nn.Linear(3, width), torch.nn.Linear(width, 1))
    net[0].bias.requires_grad = not is_frozen
    optimizer = torch.optim.Adam(net.parameters(), lr=rate, betas=(beta, 0.99))
    schedulers = torch.optim.lr_scheduler
    cosine = schedulers.CosineAnnealingLR(optimizer, epochs) if schedule == "cosine" else None
    plateau = schedulers.ReduceLROnPlateau(optimizer, patience=0) if schedule == "plateau" else None
    meters = {name: initial}
    mixed = {"limit": limit, "seen": 0}
    last_time = time.time()
    rates = []
    for _ in weir.checkpoint().epochs(epochs):
        rates.append(optimizer.param_groups[0]["lr"])
        for _ in weir.checkpoint().steps(6):
            optimizer.zero_grad()
            net(torch.randn(4, 3)).square().mean().backward()
            optimizer.step()
            meters[name] += 1
            mixed["seen"] += mixed["limit"]
            last_time = max(last_time, time.time())
        if cosine:
            cosine.step()
        if plateau:
            plateau.step(1.0)
    return rates[3:], optimizer.param_groups[0]["betas"]


def with_best():
    optimizer = torch.optim.SGD([torch.zeros(1, requires_grad=True)])
    for step in weir.checkpoint().steps(3):
        optimizer.step()
        if step == 0:
            best = 1.5
    return best


def renamed(name="best"):
    code = with_best.__code__
    names = tuple(name if each == "best" else each for each in code.co_varnames)
    return type(with_best)(code.replace(co_varnames=names), globals())()


def trainer(epochs=3, schedule="constant", logging_steps=3):
    class Net(torch.nn.Linear):
        def forward(self, x):
            return {"loss": super().forward(x).square().mean()}

    arguments = transformers.TrainingArguments(
        "out", num_train_epochs=epochs, lr_scheduler_type=schedule, learning_rate=0.1, logging_steps=logging_steps, disable_tqdm=True
    )
    job = transformers.Trainer(Net(3, 1), arguments, train_dataset=[{"x": x} for x in torch.randn(48, 3)])
    job.train()
    return [(line["step"], line["learning_rate"]) for line in job.state.log_history[:-1] if line["step"] > 18]


def lightning(epochs=3, schedule="", patience=7):
    class Net(pl.LightningModule):
        def __init__(self):
            super().__init__()
            self.layer = torch.nn.Linear(3, 1)

        def training_step(self, x):
            self.log("score", 1.0)
            return self.layer(x).square().mean()

        def configure_optimizers(self):
            optimizer = torch.optim.Adam(self.parameters(), lr=0.1)
            decay = torch.optim.lr_scheduler.LambdaLR(optimizer, lambda epoch: 1 - epoch / self.trainer.max_epochs if schedule else 1)
            return [optimizer], [decay]

    callbacks = [pl.callbacks.EarlyStopping("score", patience=patience)] if patience else []
    job = pl.Trainer(max_epochs=epochs, callbacks=callbacks, logger=False, enable_progress_bar=False, enable_model_summary=False)
    job.fit(Net(), torch.utils.data.DataLoader(torch.randn(48, 3), 8, shuffle=True))
    return job.global_step
