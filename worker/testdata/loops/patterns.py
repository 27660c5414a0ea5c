"""Common patterns of PyTorch training loops. Each is a class whose hooks run unchanged with Weir and with plain PyTorch."""

import copy
import random
from collections.abc import Iterator
from typing import Any

import numpy as np
import torch
from torch import nn, optim
from torch.optim import lr_scheduler
from torch.utils.data import DataLoader, Dataset, DistributedSampler

STEPS = 24
Batch = tuple[torch.Tensor, torch.Tensor]


class Net(nn.Module):
    def __init__(self, middle: nn.Module) -> None:
        super().__init__()
        # Before batch norm, a bias has only rounding errors as its gradient, which Adam would amplify.
        self.body = nn.Sequential(nn.Linear(4, 6, bias=False), middle, nn.Tanh())
        self.heads = nn.ModuleList([nn.Linear(6, 1), nn.Linear(6, 1)])

    def forward(self, x: torch.Tensor, head: int) -> torch.Tensor:
        return self.heads[head](self.body(x))


def records(seed: int, count: int) -> Batch:
    x = torch.randn(count, 4, generator=torch.Generator().manual_seed(seed)) + 1
    return x, x.sum(1, keepdim=True).sin()


class Pattern:
    """The base pattern: AdamW, with one head that never receives a gradient."""

    seed: int | None = None  # passed to opt.steps
    set_to_none = True
    scheduler: Any = None
    loader: Any = None
    epochs = (6,)  # of each loop over the loader

    def __init__(self, rank: int, size: int) -> None:
        torch.manual_seed(3)
        self.rank, self.size, self.net = rank, size, Net(self.middle())
        self.modules: list[nn.Module] = [self.net]

    def middle(self) -> nn.Module:
        return nn.Identity()

    def optimizer(self) -> optim.Optimizer:
        return optim.AdamW(self.net.parameters(), lr=0.01, weight_decay=0.1)

    def wrap(self, distributed: Any) -> optim.Optimizer:
        self.inner = self.optimizer()
        return distributed(self.inner)

    def prepare(self, opt: Any) -> None:
        """Runs before the loop."""

    def before(self, step: int) -> None:
        """Runs at the start of an iteration."""

    def zero_grad(self, step: int, opt: Any) -> None:
        opt.zero_grad(self.set_to_none)

    def batch(self, step: int) -> Batch:
        return records(step * 100 + self.rank, self.count())

    def count(self) -> int:
        return 8

    def head(self, step: int) -> int:
        return 0

    def backward(self, step: int, batch: Batch) -> torch.Tensor:
        loss = nn.functional.mse_loss(self.net(batch[0], self.head(step)), batch[1])
        loss.backward()
        return loss.detach()

    def step(self, opt: Any, loss: torch.Tensor) -> None:
        opt.step(loss, records=self.count())

    def reduced(self) -> None:
        """Runs only with plain PyTorch, when the gradients have been averaged."""

    def between(self) -> None:
        """Runs between two loops."""

    def after(self, step: int) -> None:
        """Runs after opt.step()."""
        if self.scheduler:
            self.scheduler.step()


class BatchNorm(Pattern):
    def middle(self) -> nn.Module:
        return nn.BatchNorm1d(6)


class CumulativeBatchNorm(Pattern):
    def middle(self) -> nn.Module:
        return nn.BatchNorm1d(6, momentum=None)

    def count(self) -> int:
        return 6 + 3 * self.rank


class FrozenBatchNorm(BatchNorm):
    def before(self, step: int) -> None:
        if step == 8:
            self.net.body.eval().requires_grad_(False)


class StepSchedule(Pattern):
    def prepare(self, opt: Any) -> None:
        self.scheduler = lr_scheduler.StepLR(self.inner, 2, 0.5)

    def after(self, step: int) -> None:
        if step % 3 == 2:  # once per epoch
            self.scheduler.step()


class OneCycle(Pattern):
    def prepare(self, opt: Any) -> None:
        self.scheduler = lr_scheduler.OneCycleLR(opt, 0.05, total_steps=STEPS)


class WarmUpFromZero(Pattern):
    def optimizer(self) -> optim.Optimizer:
        inner = optim.Adam(self.net.parameters(), lr=0.02, weight_decay=0.01)
        parts = [lr_scheduler.LambdaLR(inner, lambda step: step / 6), lr_scheduler.CosineAnnealingLR(inner, STEPS)]
        self.scheduler = lr_scheduler.SequentialLR(inner, parts, [6])
        return inner


class Plateau(Pattern):
    def prepare(self, opt: Any) -> None:
        self.scheduler = lr_scheduler.ReduceLROnPlateau(opt, factor=0.5, patience=3, threshold=0.2)

    def after(self, step: int) -> None:
        x, y = records(7, 32)
        self.scheduler.step(nn.functional.mse_loss(self.net(x, 0), y).item())


class ManualDecay(Pattern):
    def after(self, step: int) -> None:
        for group in self.inner.param_groups:
            group["lr"] *= 0.9
            group["weight_decay"] += 0.05


class Groups(Pattern):
    def optimizer(self) -> optim.Optimizer:
        body = {"params": self.net.body.parameters(), "weight_decay": 0, "betas": (0.0, 0.9), "amsgrad": True}
        return optim.AdamW([{"params": self.net.heads.parameters(), "lr": 0.03}, body], lr=0.01, weight_decay=0.2)


class Unfreezing(Pattern):
    def optimizer(self) -> optim.Optimizer:
        self.net.body.requires_grad_(False)
        return super().optimizer()

    def before(self, step: int) -> None:
        if step == 9:
            self.net.body.requires_grad_(True)


class AlternatingHeads(Pattern):
    def head(self, step: int) -> int:
        return (step + self.rank * (step % 5 == 0)) % 2  # In some steps, the replicas use different heads.


class ZeroedGradients(Pattern):
    set_to_none = False

    def head(self, step: int) -> int:
        return int(step in (4, 5))


class Clamping(Pattern):
    def after(self, step: int) -> None:
        self.net.heads[0].weight.data.clamp_(-0.1, 0.1)
        with torch.no_grad():
            weight = self.net.body[0].weight
            weight /= weight.norm(dim=1, keepdim=True)


class Nesterov(Pattern):
    def optimizer(self) -> optim.Optimizer:
        body = {"params": self.net.body.parameters(), "nesterov": True}
        return optim.SGD([body, {"params": self.net.heads.parameters(), "dampening": 0.3}], lr=0.02, momentum=0.9, weight_decay=0.01)


class RMSprop(Pattern):
    def optimizer(self) -> optim.Optimizer:
        body = {"params": self.net.body.parameters(), "centered": True, "momentum": 0.5}
        return optim.RMSprop([body, {"params": self.net.heads.parameters()}], lr=0.003, weight_decay=0.01)


class AccumulatedAdagrad(Pattern):
    def optimizer(self) -> optim.Optimizer:
        return optim.Adagrad(self.net.parameters(), lr=0.05, lr_decay=0.1, initial_accumulator_value=0.1, maximize=True)

    def backward(self, step: int, batch: Batch) -> torch.Tensor:
        for x, y in zip(batch[0].chunk(2), batch[1].chunk(2), strict=True):
            loss = -nn.functional.mse_loss(self.net(x, 0), y)
            loss.backward()
        for parameter in self.net.parameters():
            if parameter.grad is not None:
                parameter.grad /= 3  # Unlike clipping, a constant factor needs no note.
        return loss.detach()


class LossScaling(Pattern):
    """The scale doubles every five steps. Plain PyTorch trains without it, since it does not change float32 gradients."""

    scaler: Any = None

    def prepare(self, opt: Any) -> None:
        if hasattr(opt, "keep"):
            self.scaler = torch.amp.GradScaler("cpu", growth_interval=5)
            opt.keep(self.scaler)

    def backward(self, step: int, batch: Batch) -> torch.Tensor:
        loss = nn.functional.mse_loss(self.net(batch[0], 0), batch[1])
        (self.scaler.scale(loss) if self.scaler else loss).backward()
        return loss.detach()

    def step(self, opt: Any, loss: torch.Tensor) -> None:
        self.scaler.step(opt, loss)
        self.scaler.update()

    def after(self, step: int) -> None:
        assert not self.scaler or self.scaler.get_scale() == 2.0 ** (16 + (step + 1) // 5)


class ClippedMean(BatchNorm):
    """The alternative to clipping in the script: the test sets clip_norm."""

    def optimizer(self) -> optim.Optimizer:
        return optim.SGD(self.net.parameters(), lr=0.1)

    def reduced(self) -> None:
        if self.size > 1:  # A local run has no workflow to set clip_norm.
            nn.utils.clip_grad_norm_(self.net.parameters(), 0.5)


class Named(BatchNorm):
    """Uses one of Weir's optimizers by name instead of wrapping a torch.optim optimizer."""

    def wrap(self, distributed: Any) -> optim.Optimizer:
        if not isinstance(distributed, type):
            return super().wrap(distributed)
        return distributed(self.net, "adam", learning_rate=0.01, weight_decay=0.1)

    def prepare(self, opt: Any) -> None:
        self.scheduler = lr_scheduler.ExponentialLR(opt, 0.9)

    def head(self, step: int) -> int:
        return step % 2


class Dropout(Pattern):
    seed = 5

    def middle(self) -> nn.Module:
        return nn.Dropout(0.3)

    def batch(self, step: int) -> Batch:
        x, y = super().batch(step)
        return x + np.random.rand() - random.random(), y


class MovingAverage(BatchNorm):
    keeps = True

    def prepare(self, opt: Any) -> None:
        self.average = copy.deepcopy(self.net).requires_grad_(False)
        self.modules.append(self.average)
        if self.keeps and hasattr(opt, "keep"):
            opt.keep(self.average)

    def after(self, step: int) -> None:
        for average, parameter in zip(self.average.parameters(), self.net.parameters(), strict=True):
            average.lerp_(parameter.detach(), 0.2)


class Augmented(Dataset):
    def __init__(self) -> None:
        self.x, self.y = records(1, 44)

    def __len__(self) -> int:
        return len(self.x)

    def __getitem__(self, index: int) -> Batch:
        return self.x[index] + torch.rand(4) / 10 + np.random.rand() / 10, self.y[index]


class ShuffledLoader(Dropout):
    def prepare(self, opt: Any) -> None:
        self.loader = DataLoader(Augmented(), 4, shuffle=True, num_workers=1, generator=torch.Generator())


class ShardedLoader(Dropout):
    def prepare(self, opt: Any) -> None:
        data = Augmented()
        self.loader = DataLoader(data, 4, sampler=DistributedSampler(data, self.size, self.rank))


class OneLoop(Dropout):
    """Decays the learning rate and the weights after some of its epochs, which have four steps."""

    def prepare(self, opt: Any) -> None:
        self.loader = DataLoader(Augmented(), 4, shuffle=True)
        self.decay = lr_scheduler.StepLR(opt, 1, 0.8)

    def after(self, step: int) -> None:
        if step in (3, 7, 15):
            self.between()

    def between(self) -> None:
        self.decay.step()
        self.net.heads[0].weight.data.mul_(0.9)


class EpochLoops(OneLoop):
    """OneLoop as a script with several loops."""

    epochs = (1, 1, 2, 2)

    def after(self, step: int) -> None:
        self.last = step

    def between(self) -> None:
        del self.last  # Scripts use variables of the last iteration, such as the loss.
        super().between()


# Loops whose result changes after a restart. Each must produce a note, or stop if Weir can prove the loss.


class UnseededDropout(Dropout):
    seed = None


class OwnGenerator(Pattern):
    def prepare(self, opt: Any) -> None:
        self.generator = np.random.default_rng(1)

    def batch(self, step: int) -> Batch:
        return records(int(self.generator.integers(1000)), 8)


class PlainLoader(Pattern):
    def prepare(self, opt: Any) -> None:
        self.batches: Iterator[Batch] = iter(DataLoader(list(zip(*records(1, 8 * 2 * STEPS), strict=True)), 8))

    def batch(self, step: int) -> Batch:
        return next(self.batches)


class UnkeptAverage(MovingAverage):
    keeps = False


class LateScheduler(Pattern):
    def before(self, step: int) -> None:
        if step == 5:
            self.scheduler = lr_scheduler.ExponentialLR(self.inner, 0.9)


class CarriedGradients(Pattern):
    def zero_grad(self, step: int, opt: Any) -> None:
        if step == 0:
            opt.zero_grad()


# Loops that differ from DistributedDataParallel. Each must produce a note.


class ClippedNorm(Pattern):
    def step(self, opt: Any, loss: torch.Tensor) -> None:
        nn.utils.clip_grad_norm_(self.net.parameters(), 0.5)
        super().step(opt, loss)


class ClippedSpike(Pattern):
    """Clipping takes effect in one step of one replica."""

    def backward(self, step: int, batch: Batch) -> torch.Tensor:
        loss = super().backward(step, (batch[0], batch[1] + 1000 * ((step, self.rank) == (7, 1))))
        nn.utils.clip_grad_value_(self.net.parameters(), 100)
        return loss


class RatePerRank(Pattern):
    def prepare(self, opt: Any) -> None:
        opt.param_groups[0]["lr"] *= 1 + self.rank


class ResetMoments(Pattern):
    def before(self, step: int) -> None:
        if (step, self.rank) == (7, 1):
            for state in self.inner.state.values():
                state["exp_avg"].zero_()
