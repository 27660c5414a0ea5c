"""Checks that DistributedOptimizer raises an error or warns for each unsupported use. No cluster is needed."""

import copy
import warnings
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Any

import torch
import weir
import weir._task.gang
from torch import nn, optim
from torch.utils.data import DataLoader, DistributedSampler
from weir.replica.notes import STATE_WRITTEN, Note


def loop(net: nn.Module, opt: Any, during: Callable[[], Any] = lambda: None) -> None:
    for step in opt.steps(3):
        if step == 1:
            during()
        opt.zero_grad()
        opt.step(lambda: net(torch.ones(2, 2, dtype=net[0].weight.dtype)).sum().backward())


def unfreeze_without_group(net: nn.Module) -> None:
    net[0].requires_grad_(False)
    loop(net, weir.DistributedOptimizer(net, "sgd", learning_rate=0.1), net[0].requires_grad_)


def stale_gradient(net: nn.Module) -> None:
    net(torch.ones(2)).sum().backward()
    net[0].requires_grad_(False)
    loop(net, weir.DistributedOptimizer(net, "sgd", learning_rate=0.1))


def load_after_training(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(optim.Adam(net.parameters()))
    loop(net, opt)
    opt.load_state_dict(optim.Adam(net.parameters()).state_dict())


def large_frozen_group(net: nn.Module) -> None:
    net.table = nn.Parameter(torch.zeros(1 << 18), requires_grad=False)
    loop(net, weir.DistributedOptimizer(optim.SGD(net.parameters())))
    assert weir._task.gang.gang().values.size > 1 << 18


def large_frozen_module(net: nn.Module) -> None:
    net.table = nn.Parameter(torch.zeros(1 << 18), requires_grad=False)
    loop(net, weir.DistributedOptimizer(net, "sgd", learning_rate=0.1))
    assert weir._task.gang.gang().values.size < 1 << 18


def add_group(net: nn.Module) -> None:
    inner = optim.SGD(net[1].parameters())
    loop(net, weir.DistributedOptimizer(inner), lambda: inner.add_param_group({"params": net[0].parameters()}))


def enable_momentum(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(optim.SGD(net.parameters()))
    loop(net, opt, lambda: opt.param_groups[0].update(momentum=0.9))


def change_named_decay(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(net, "adam", learning_rate=0.1)
    loop(net, opt, lambda: opt.param_groups[0].update(weight_decay=0.1))


def hook(net: nn.Module) -> None:
    inner = optim.SGD(net.parameters())
    inner.register_step_post_hook(lambda *_: None)
    loop(net, weir.DistributedOptimizer(inner))


def resume(net: nn.Module) -> None:
    inner = optim.Adam(net.parameters())
    net(torch.ones(2)).sum().backward()
    inner.step()
    loop(net, weir.DistributedOptimizer(inner))


def save(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(optim.Adam(net.parameters()))
    loop(net, opt, opt.state_dict)


def use_state(action: Callable[[Any, torch.Tensor], Any], wrapped: bool) -> Callable[[nn.Module], None]:
    def case(net: nn.Module) -> None:
        inner = optim.AdamW(net.parameters())
        opt = weir.DistributedOptimizer(inner)
        loop(net, opt, lambda: action(inner if wrapped else opt, net[0].weight))

    return case


STATE_READS: list[Callable[[Any, torch.Tensor], Any]] = [
    lambda opt, p: p in opt.state and opt.state.__delitem__(p),
    lambda opt, p: opt.state[p].clear(),
    lambda opt, _: [state["exp_avg"].zero_() for state in opt.state.values()],
    lambda opt, _: copy.deepcopy(opt.state),
]
STATE_WRITES: list[Callable[[Any, torch.Tensor], Any]] = [
    lambda opt, _: opt.state.clear(),
    lambda opt, _: setattr(opt, "state", {}),
    lambda opt, p: opt.state.__setitem__(p, {}),
    lambda opt, p: opt.state.pop(p, None),
    lambda opt, _: opt.load_state_dict(optim.AdamW(opt.param_groups[0]["params"]).state_dict()),
]


def reset_without_effect(net: nn.Module) -> None:
    """Clearing a new optimizer, or one without state, changes nothing in PyTorch either."""
    inner = optim.Adagrad(net.parameters(), initial_accumulator_value=0.1)
    opt = weir.DistributedOptimizer(inner)
    opt.state.clear()
    loop(net, opt)
    net = fresh()
    plain = optim.SGD(net.parameters())
    loop(net, weir.DistributedOptimizer(plain), lambda: plain.state.clear())


def preset_sums(net: nn.Module) -> None:
    inner = optim.Adagrad(net.parameters())
    inner.state[net[0].weight]["sum"].fill_(1)
    loop(net, weir.DistributedOptimizer(inner))


def double(net: nn.Module) -> None:
    loop(net, weir.DistributedOptimizer(optim.SGD(net.double().parameters())))


def half(net: nn.Module) -> None:
    loop(net, weir.DistributedOptimizer(optim.SGD(net.bfloat16().parameters())))


def overflow(net: nn.Module) -> None:
    opt, scaler = weir.DistributedOptimizer(optim.Adagrad(net.parameters())), torch.amp.GradScaler("cpu")
    for _ in opt.steps(3):
        with torch.autocast("cpu", torch.float16):
            loss = net(torch.ones(2)).sum()
        scaler.scale(loss).backward()
        scaler.step(opt)
        scaler.update()


def autocast(net: nn.Module) -> None:
    """Mixed precision and clipping give the result of PyTorch in a single replica."""
    plain = copy.deepcopy(net)
    reference, opt = optim.SGD(plain.parameters(), 0.1), weir.DistributedOptimizer(optim.SGD(net.parameters(), 0.1))
    for _ in opt.steps(3):
        for module, optimizer in (plain, reference), (net, opt):
            optimizer.zero_grad()
            with torch.autocast("cpu", torch.bfloat16):
                loss = module(torch.ones(2)).sum()
            loss.backward()
            nn.utils.clip_grad_norm_(module.parameters(), 0.5)
            optimizer.step()
    torch.testing.assert_close(net.state_dict(), plain.state_dict())


def step_rarely(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1)
    for step in opt.steps(4):
        if step % 2:
            opt.step()


def keep_late(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1)
    loop(net, opt, lambda: opt.keep(net))


def grow(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1)
    scheduler = optim.lr_scheduler.StepLR(opt, 1)
    loop(net, opt, lambda: setattr(scheduler, "history", list(range(9999))))


def batches(net: nn.Module, loader: DataLoader) -> None:
    weir.DistributedOptimizer(net, "sgd", learning_rate=0.1).batches(loader)


def train(net: nn.Module, opt: Any, steps: Iterable[Any]) -> list[Any]:
    seen = []
    for step in steps:
        opt.zero_grad()
        opt.step(lambda: net(torch.ones(2)).sum().backward())
        seen.append(step)
    return seen


def phases(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1)
    assert [train(net, opt, opt.steps(count)) for count in (3, 0, 2)] == [[0, 1, 2], [], [3, 4]]
    other = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1)
    assert train(net, other, other.steps(2)) == [0, 1]


def peek(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1)
    epoch = opt.batches(DataLoader(range(2)))
    next(iter(epoch))
    assert [step for _ in range(2) for step, _ in train(net, opt, epoch)] == [0, 1, 2, 3]


def reenter(net: nn.Module, count: int = 3) -> None:
    opt = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1)
    train(net, opt, islice(opt.steps(3), 2))
    assert [train(net, opt, opt.steps(count)) for _ in range(2)] == [[2], []]


def outlast_schedule(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1, schedule={"name": "cosine"})
    loop(net, opt)
    loop(net, opt)


def repeat_kv(_: nn.Module) -> None:
    kv = weir.kv()
    kv.init("w", torch.zeros(1))
    for _ in range(2):
        list(kv.steps(2))


def shuffle(net: nn.Module, own_seed: int = 1, **seed: int) -> None:
    torch.manual_seed(own_seed)
    opt = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1)
    train(net, opt, opt.batches(DataLoader(range(4), shuffle=True), **seed))


def drop_out(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1)
    train(nn.Sequential(nn.Dropout(), net), opt, opt.batches(DataLoader(range(4))))


def keep_twice(net: nn.Module) -> None:
    opt, other = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1), nn.Linear(1, 1)
    opt.keep(other)
    opt.keep(other, per_replica=True)


def keep_model_per_replica(net: nn.Module) -> None:
    opt = weir.DistributedOptimizer(net, "sgd", learning_rate=0.1)
    opt.keep(net[0], per_replica=True)
    loop(net, opt)


WARNED: dict[Callable[[nn.Module], None], list[Note]] = {
    stale_gradient: [],
    load_after_training: [],
    large_frozen_group: [Note.FROZEN],
    large_frozen_module: [],
    save: [Note.OPTIMIZER_STATE],
    double: [Note.PRECISION],
    half: [Note.PRECISION],
    autocast: [],
    phases: [],
    peek: [],
    shuffle: [Note.SEED],
    drop_out: [Note.SEED],
    lambda net: shuffle(net, 0): [],
    lambda net: shuffle(net, seed=0): [],
    reenter: [Note.REENTERED],
    reset_without_effect: [],
    **{use_state(action, wrapped): [Note.OPTIMIZER_STATE] for action in STATE_READS for wrapped in (True, False)},
}
IGNORED: dict[Callable[[nn.Module], None], str] = {
    unfreeze_without_group: Note.UNTRAINED.value,
    add_group: Note.UNTRAINED.value,
    enable_momentum: Note.SETTINGS.value,
    change_named_decay: Note.SETTINGS.value,
    hook: Note.CUSTOM.value,
    resume: STATE_WRITTEN,
    preset_sums: STATE_WRITTEN,
    **{use_state(action, wrapped): STATE_WRITTEN for action in STATE_WRITES for wrapped in (True, False)},
}
REJECTED: dict[str, Callable[[nn.Module], Any]] = {
    "NAdam: not supported by the parameter servers": lambda net: weir.DistributedOptimizer(optim.NAdam(net.parameters())),
    "differentiable=True": lambda net: weir.DistributedOptimizer(optim.SGD(net.parameters(), differentiable=True)),
    "GradScaler skips the call after an overflow": overflow,
    "accumulate gradients within one iteration": step_rarely,
    "the training loop has already started": keep_late,
    "both with and without per_replica": keep_twice,
    "is part of a trained or shared module": keep_model_per_replica,
    "the saved state grew": grow,
    "the previous loop of 3 steps was left early": lambda net: reenter(net, 2),
    "the cosine schedule has decayed to 0": outlast_schedule,
    "kv.steps: a second loop began": repeat_kv,
    "map-style": lambda net: batches(net, DataLoader(torch.utils.data.ChainDataset([]))),
    "does not match this replica": lambda net: batches(net, DataLoader(range(8), sampler=DistributedSampler(range(8), 2, 0))),
}


def fresh() -> nn.Module:
    weir._task.gang._gang = None
    torch.manual_seed(1)
    return nn.Sequential(nn.Linear(2, 2), nn.Linear(2, 1))


def main() -> None:
    for case, notes in WARNED.items():
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            case(fresh())
        assert [str(each.message) for each in caught] == [note.value for note in notes], (case, [e.message for e in caught])
    for text, case in [*REJECTED.items(), *((text, case) for case, text in IGNORED.items())]:
        try:
            case(fresh())
        except (RuntimeError, TypeError, ValueError) as error:
            assert text in str(error), error
        else:
            raise AssertionError(f"not refused: {text}")
