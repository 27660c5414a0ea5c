"""Train for 12 steps with a framework, and save the model's own state_dict after step 10."""

import sys

import torch
import weir
from torch.utils.data import DataLoader


class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.layers = torch.nn.Sequential(torch.nn.Linear(3, 1201), torch.nn.Linear(1201, 1201), torch.nn.Linear(1201, 1))

    def forward(self, x):
        return {"loss": self.layers(x).square().mean()}


def record(step, module):
    if step == 10:
        torch.save({k: v.full_tensor() if hasattr(v, "placements") else v for k, v in module.state_dict().items()}, "10.pt")


def plain(wrap):
    torch.distributed.init_process_group("gloo")
    model = Net()
    wrapped = wrap(model)
    optimizer = torch.optim.Adam(wrapped.parameters())
    for step in weir.checkpoint().steps(12):
        optimizer.zero_grad()
        wrapped(**DATA[step])["loss"].backward()
        optimizer.step()
        record(step + 1, model)
    torch.distributed.destroy_process_group()


def ddp():
    plain(torch.nn.parallel.DistributedDataParallel)


def fsdp():
    from torch.distributed.fsdp import fully_shard

    plain(fully_shard)


def trainer():
    from transformers import Trainer, TrainerCallback, TrainingArguments

    class Record(TrainerCallback):
        def on_step_end(self, args, state, control, model, **_):
            record(state.global_step, model)

    model = Net()
    arguments = TrainingArguments("out", max_steps=12, per_device_train_batch_size=1, report_to=[], use_cpu=True)
    Trainer(model, arguments, train_dataset=DATA, callbacks=[Record()]).train()


def lightning():
    from lightning import LightningModule, Trainer

    class Module(Net, LightningModule):
        def training_step(self, batch):
            return self(**batch)

        def on_train_batch_end(self, *_):
            record(self.global_step, self)

        def configure_optimizers(self):
            return torch.optim.Adam(self.parameters())

    model = Module()
    Trainer(max_epochs=1).fit(model, DataLoader(DATA))


torch.manual_seed(0)
DATA = [{"x": x} for x in torch.randn(12, 3)]
globals()[sys.argv[1]]()
