"""`train.py FRAMEWORK EPOCHS` trains with epochs of six steps. The test edits it through the module `edits`."""

import sys
from pathlib import Path

import torch
import weir
from edits import EDIT

epochs = int(sys.argv[2])
data = torch.randn(48, 3)
net = torch.nn.Linear(3, 2 if EDIT == "shape" else 1)
optimizer = torch.optim.Adam(net.parameters(), lr=0.01 if EDIT == "rate" else 0.1)


class Best:
    score = float("inf")


best = Best()
if EDIT == "name":
    evaluations = []
else:
    scores = []


def loss_of(x):
    return net(x).abs().mean() if EDIT == "loss" else net(x).square().mean()


def evaluate(epoch):
    assert not (EDIT == "bug in the evaluation" and epoch == 2)
    score = net(data).square().mean().item()
    best.score = min(best.score, score)
    (evaluations if EDIT == "name" else scores).append(score)
    with Path("log.txt").open("a") as log:
        print(epoch, score, best.score, file=log)


def plain():
    for epoch in weir.checkpoint().epochs(epochs):
        for _, x in weir.checkpoint().batches(torch.utils.data.DataLoader(data, 8, shuffle=True)):
            optimizer.zero_grad()
            loss_of(x).backward()
            optimizer.step()
        evaluate(epoch)


def gang():
    global net
    torch.distributed.init_process_group("gloo")
    net = torch.nn.parallel.DistributedDataParallel(net)
    plain()


def trainer():
    import transformers

    class Model(torch.nn.Sequential):
        def forward(self, x):
            return {"loss": loss_of(x)}

    class Evaluation(transformers.TrainerCallback):
        def on_epoch_end(self, args, state, control, **_):
            evaluate(round(state.epoch) - 1)

    arguments = transformers.TrainingArguments("out", num_train_epochs=epochs, lr_scheduler_type="constant", use_cpu=True, report_to=[])
    records = [{"x": x} for x in data]
    transformers.Trainer(Model(net), arguments, train_dataset=records, optimizers=(optimizer, None), callbacks=[Evaluation()]).train()


def lightning():
    import lightning as pl

    class Model(pl.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net

        def training_step(self, x):
            return loss_of(x)

        def on_train_epoch_end(self):
            evaluate(self.current_epoch)

        def configure_optimizers(self):
            return optimizer

    pl.Trainer(max_epochs=epochs, accelerator="cpu", logger=False).fit(Model(), torch.utils.data.DataLoader(data, 8, shuffle=True))


globals()[sys.argv[1]]()
assert EDIT != "bug after the loop"
Path("weights.txt").write_text(str([parameter.tolist() for parameter in net.parameters()]))
