"""Plain loops with common habits, for restarts.py. Each has 18 steps."""

import collections
import concurrent.futures
import gc
import itertools
import logging
import os
import random
import zlib
from pathlib import Path

import numpy as np
import torch
import weir
from torch.utils.data import DataLoader

torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)], 1)  # imports much of PyTorch, once for all starts
DEVICE = "cuda" if torch.cuda.is_available() else "cpu"


class Noisy(torch.utils.data.Dataset):
    def __len__(self):
        return 24

    def __getitem__(self, index):
        return torch.randn(5) + index / 24 + random.random() + np.random.rand()


def build():
    layers = torch.nn.Linear(5, 150), torch.nn.BatchNorm1d(150), torch.nn.Dropout(), torch.nn.Linear(150, 150)
    model = torch.nn.Sequential(*layers).to(DEVICE)
    return model, torch.optim.AdamW(model.parameters(), 0.01)


def update(model, optimizer, batch):
    loss = model(batch.to(DEVICE)).square().mean()
    loss.backward()
    optimizer.step()
    optimizer.zero_grad()
    return loss.item()


def snapshot(model):
    return {name: value.cpu().clone() for name, value in model.state_dict().items()}


def total(state):
    return [value.double().sum().item() for value in state.values()]


def run_epochs(loader):
    model, optimizer = build()
    checkpoint, losses, is_first = weir.checkpoint(), [], False
    for epoch in checkpoint.epochs(3):
        is_first = True
        for index, batch in checkpoint.batches(loader):
            losses.append((epoch, index, is_first, update(model, optimizer, batch)))
            is_first = False
    return losses, total(model.state_dict())


def train_with_random_augmentation():
    return run_epochs(DataLoader(Noisy(), 4, shuffle=True))


def train_with_workers_and_a_generator():
    return run_epochs(DataLoader(Noisy(), 4, shuffle=True, num_workers=2, generator=torch.Generator().manual_seed(1)))


def train_with_a_shuffled_array_and_logs():
    model, optimizer = build()
    data, order, generator = torch.randn(24, 5), np.arange(24), np.random.default_rng(1)
    logging.basicConfig(filename="log.txt", level=logging.INFO, force=True)
    Path("stale.txt").write_text("deleted in the first epoch")
    with Path("losses.csv").open("w") as file:
        print("loss", file=file)
        for epoch in weir.checkpoint().epochs(3):
            generator.shuffle(order)
            logging.info("epoch %d", epoch)
            if epoch == 0:
                Path("stale.txt").unlink()
                first = Path("first.txt").absolute()
                first.write_text("written once")
            for start in weir.checkpoint().steps(0, 24, 4):
                print(update(model, optimizer, data[order[start : start + 4]]), file=file)
    return first.read_text()


class Learner:
    """Has its state in attributes, unfreezes a layer, and keeps an average and two kinds of best weights."""

    def __init__(self):
        self.model, self.optimizer = build()
        self.model[0].requires_grad_(False)
        self.model[3].bias.requires_grad_(False)
        self.plateau = torch.optim.lr_scheduler.ReduceLROnPlateau(self.optimizer, "max", 0.9, patience=2)
        self.average = {name: p.detach().clone() for name, p in self.model.named_parameters()}
        self.copied = self.aliased = None

    def fit(self):
        for step in weir.checkpoint().steps(18):
            self.plateau.step(update(self.model, self.optimizer, torch.randn(4, 5)))
            for name, parameter in self.model.named_parameters():
                self.average[name].lerp_(parameter.detach(), 0.1)
            if step == 5:
                self.model[0].requires_grad_(True)
                self.model[2].p = 0.1
                self.copied, self.aliased = snapshot(self.model), self.model.state_dict()
        return total(self.average), total(self.copied), total(self.aliased)


def train_in_a_class():
    return Learner().fit()


class Meter:
    def __init__(self):
        self.total = 0.0


def run_epoch(model, optimizer, meter, highest, best, directory):
    for _ in weir.checkpoint().steps(6):
        meter.total += update(model, optimizer, torch.randn(4, 5))
    if meter.total > highest:
        highest, best = meter.total + 100, snapshot(model)
        torch.save(best, f"{directory}/best.pt")
    return highest, best


def train_with_state_in_arguments():
    model, optimizer = build()
    directory = f"run-{os.getpid()}"
    Path(directory).mkdir()
    highest, best, history = 0.0, None, {"scores": []}
    for _ in weir.checkpoint().epochs(3):
        meter = Meter()
        history["scores"].append((result := run_epoch(model, optimizer, meter, highest, best, directory))[0] + meter.total)
        highest, best = result
    return history, total(best), total(torch.load(f"{directory}/best.pt", "cpu"))


def train_on_views_that_are_fetched_ahead():
    model, optimizer = build()
    data = torch.randn(6, 4, 5)
    batch = data[0]
    for step in weir.checkpoint().steps(1, 19):
        update(model, optimizer, batch)
        batch = data[step % 6]
    return total(model.state_dict())


def train_with_a_scaler_and_channels_last():
    model = torch.nn.Conv2d(3, 4, 2).to(DEVICE, memory_format=torch.channels_last)
    optimizer = torch.optim.SGD(model.parameters(), 0.1, momentum=0.9)
    # Before PyTorch 2.3, there is no scaler for CPUs.
    scaler = torch.amp.GradScaler(DEVICE, 2.0**127, growth_interval=3) if hasattr(torch.amp, "GradScaler") else torch.cuda.amp.GradScaler()
    for _ in weir.checkpoint().steps(18):
        optimizer.zero_grad()
        scaler.scale(model(torch.randn(2, 3, 4, 4).to(DEVICE)).abs().sum()).backward()
        scaler.step(optimizer)
        scaler.update()
    return total(model.state_dict()), scaler.get_scale()


class Stream:
    def __init__(self):
        self.position = self.reads = 0

    def __iter__(self):
        while True:
            self.position += 1
            self.reads += 1
            yield torch.arange(20.0).view(4, 5).mul(self.position).sin()

    def state_dict(self):
        return {"position": self.position}

    def load_state_dict(self, state):
        self.position = state["position"]


def train_on_a_stream_with_accumulation():
    model, optimizer = build()
    stream, processes = Stream(), set()
    for index, batch in weir.checkpoint().batches(stream):
        assert os.getpid() in processes or stream.reads == 1, "the stream was replayed"
        processes.add(os.getpid())
        model(batch.to(DEVICE)).square().mean().backward()
        if index % 3 == 2:
            optimizer.step()
            optimizer.zero_grad()
        if index == 53:
            return total(model.state_dict())


def train_without_wrapping_the_epochs():
    model, optimizer = build()
    for _ in range(3):
        for _, batch in weir.checkpoint().batches(DataLoader(Noisy(), 4)):
            update(model, optimizer, batch)
    return total(model.state_dict())


train_without_wrapping_the_epochs.warning = "use checkpoint.epochs"


def train_with_a_second_optimizer_later():
    model, optimizer = build()
    for step in weir.checkpoint().steps(18):
        if step == 6:
            optimizer = torch.optim.SGD(model.parameters(), 0.01, momentum=0.9)
        update(model, optimizer, torch.randn(4, 5))
    return total(model.state_dict())


train_with_a_second_optimizer_later.warning = "no checkpoints are saved from step 8"


def train_with_a_copy_of_the_model():
    model, optimizer = build()
    best = model
    for step in weir.checkpoint().steps(18):
        update(model, optimizer, torch.randn(4, 5))
        if step == 2:
            best, _ = build()
            best.load_state_dict(model.state_dict())
    return total(best.state_dict())


def train_with_an_endless_iterator():
    model, optimizer = build()
    batches = itertools.cycle(torch.randn(5, 4, 5))
    for _ in weir.checkpoint().steps(18):
        update(model, optimizer, next(batches))


train_with_an_endless_iterator.warning = "checkpoints cannot hold train_with_an_endless_iterator: batches"
train_with_an_endless_iterator.lost = ["train_with_an_endless_iterator: batches"]


def train_with_a_history_at_the_top_of_each_epoch():
    model, optimizer = build()
    history, data = collections.defaultdict(list), list(torch.randn(6, 4, 5))
    for epoch in weir.checkpoint().epochs(3):
        scale = history["loss"][-1] if epoch > 0 else 1
        random.shuffle(data)
        for _, batch in weir.checkpoint().batches([batch * scale for batch in data]):
            history["loss"].append(update(model, optimizer, batch))
    return history


def train_with_enumerate_around_the_loop():
    model, optimizer = build()
    for count, _ in enumerate(weir.checkpoint().steps(18)):
        update(model, optimizer, torch.randn(4, 5) + count)


train_with_enumerate_around_the_loop.lost = [
    f"the position of enumerate at habits.py:{train_with_enumerate_around_the_loop.__code__.co_firstlineno + 2}"
]


class Experience(torch.utils.data.IterableDataset):
    """Draws the sample of a whole epoch from a buffer that is too large to be restored at the top of that epoch."""

    def __init__(self):
        self.buffer = torch.zeros(5000, 5)

    def __iter__(self):
        sample = self.buffer[torch.randint(5000, (24,))]
        for i in range(24):
            yield sample[i]


def train_on_samples_of_a_replay_buffer():
    model, _ = build()
    optimizer = torch.optim.Adam(set(model[0].parameters()) | set(model[3].parameters()))
    experience = Experience()
    for _ in weir.checkpoint().epochs(3):
        for _, batch in weir.checkpoint().batches(DataLoader(experience, 4)):
            update(model, optimizer, batch)
            experience.actions = iter(np.ones(1))
            experience.buffer += next(experience.actions) * torch.randn(5000, 5)
    return total(model.state_dict()), [tuple(p.shape) for p in optimizer.param_groups[0]["params"]]


def log_epoch(model, optimizer, epoch):
    file = Path(f"epoch-{epoch}.txt").open("w")  # noqa: SIM115  # Only the function's return closes it.
    for _ in weir.checkpoint().steps(6):
        print(update(model, optimizer, torch.randn(4, 5)), file=file)


def train_without_closing_files():
    gc.disable()
    model, optimizer = build()
    for epoch in weir.checkpoint().epochs(3):
        log_epoch(model, optimizer, epoch)
        assert len(Path(f"epoch-{epoch}.txt").read_text().splitlines()) == 6, "a save has kept the function's variables alive"


def train_with_a_future_and_a_kept_compressor():
    model, optimizer = build()
    pending = None
    weir.checkpoint().keep({"packer": zlib.compressobj()})
    for step in weir.checkpoint().steps(18):
        loss = update(model, optimizer, torch.randn(4, 5))
        if step == 3:
            pending = concurrent.futures.ThreadPoolExecutor().submit(Path("milestone.txt").write_text, str(loss))
            pending.add_done_callback(lambda _: None)
    return pending.result()


train_with_a_future_and_a_kept_compressor.warning = "checkpoints cannot hold kept object 1 (dict)['packer']"


def train_with_a_lazy_layer():
    model = torch.nn.LazyLinear(2, device=DEVICE)
    optimizer = torch.optim.Adam(model.parameters())
    for _ in weir.checkpoint().steps(18):
        update(model, optimizer, torch.randn(4, 5))
    return model, total(model.state_dict())


def train_on_an_endless_stream_over_a_shuffling_loader():
    model, optimizer = build()

    def endless(loader):
        while True:
            yield from loader

    for step, batch in weir.checkpoint().batches(endless(DataLoader(torch.randn(14, 5), 2, shuffle=True))):
        if step == 18:
            return total(model.state_dict())
        update(model, optimizer, batch)


def train_with_a_backward_pass_after_the_update():
    model, optimizer = build()
    torch.ones(1, device="meta", requires_grad=True).sum().backward()
    for _ in weir.checkpoint().steps(18):
        update(model, optimizer, torch.randn(4, 5))
        model(torch.randn(4, 5).to(DEVICE)).mean().backward()
    return total(model.state_dict())


def train_with_noise_from_every_gpu():
    model, optimizer = build()
    devices = [f"cuda:{index}" for index in range(torch.cuda.device_count())]
    for _ in weir.checkpoint().steps(18):
        update(model, optimizer, torch.randn(4, 5) + sum(torch.randn(4, 5, device=device).cpu() for device in devices))
    return total(model.state_dict())


def train_with_an_object_that_opens_its_log_late():
    model, optimizer = build()
    meter = Meter()
    for step in weir.checkpoint().steps(18):
        meter.total += update(model, optimizer, torch.randn(4, 5))
        if step == 0:
            meter.logger = Meter()
            meter.logger.file = Path("log").open("w")  # noqa: SIM115
    return meter.total


train_with_an_object_that_opens_its_log_late.warning = "checkpoints cannot hold train_with_an_object_that_opens_its_log_late: meter.logger"
train_with_an_object_that_opens_its_log_late.lost = [
    f"train_with_an_object_that_opens_its_log_late: meter.{name}" for name in ("total", "logger")
]
