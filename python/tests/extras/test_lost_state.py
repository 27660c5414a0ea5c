"""A resumed loop stops if it has lost state, and otherwise gives the result of an uninterrupted one."""

import copy
import gc
import itertools

import pytest
import torch
import weir
import weir.loop
from torch.optim import lr_scheduler
from torch.utils.data import DataLoader, Subset
from weir._task.gang import ClusterGang, LocalGang

pytestmark = pytest.mark.filterwarnings("ignore::RuntimeWarning", "ignore::UserWarning")
STEPS, BATCHES = 24, 10
DATA = torch.randn(2 * BATCHES, 3, generator=torch.Generator().manual_seed(1))


class StoppedError(Exception):
    pass


class ResumingGang(LocalGang, ClusterGang):
    """Applies updates locally. It stops at a step, or joins at the version at which an earlier gang has stopped."""

    tracks_loss = refuses_loss = True
    _files = None

    def __init__(self, stop=None, earlier=None):
        super().__init__()
        self._stop, self._earlier = stop, earlier

    def join(self, *arguments):
        super().join(*arguments)
        if self._earlier:
            self.version, self._tensors = self._earlier.version, self._earlier._tensors
            self.values[:] = self._earlier.stored

    def may_have_written(self):
        return True

    def step(self, *arguments):
        super().step(*arguments)
        self.stored = self.values.copy()
        if self.version == self._stop:
            raise StoppedError


@pytest.fixture
def run(monkeypatch):
    monkeypatch.setenv("WEIR_STEP", "train")

    def run_on(gang, script):
        monkeypatch.setattr(weir.loop, "gang", lambda: gang)
        torch.manual_seed(1)
        net = torch.nn.Linear(3, 1)
        extra = script(net, weir.DistributedOptimizer(torch.optim.SGD(net.parameters(), lr=0.05)))
        return torch.nn.utils.parameters_to_vector([*net.parameters(), *(extra.parameters() if extra else ())])

    def run(script, stop=None):
        if stop is None:
            return run_on(ResumingGang(), script)
        first = ResumingGang(stop)
        with pytest.raises(StoppedError):
            run_on(first, script)
        return run_on(ResumingGang(earlier=first), script)

    torch.optim.SGD([torch.zeros(1)])  # The first optimizer imports many modules.
    gc.freeze()  # Each restart searches all objects.
    yield run
    gc.unfreeze()


def update(net, opt, x=DATA):
    opt.zero_grad()
    (net(x) - 1).square().mean().backward()
    opt.step()


def forever(loader):
    while True:
        yield from loader


def cycled_loader(net, opt):
    for _, x in zip(opt.steps(STEPS), itertools.cycle(DataLoader(DATA, 2)), strict=False):
        update(net, opt, x)


def generated_loader(net, opt):
    for x, _ in zip(forever(DataLoader(DATA, 2)), opt.steps(STEPS), strict=False):
        update(net, opt, x)


def lazy_loader(net, opt):
    batches = forever(DataLoader(DATA, 2))
    for _ in opt.steps(STEPS):
        update(net, opt, next(batches))


def skipping_loader(net, opt):
    batches, taken = forever(DataLoader(DATA, 2)), 0
    for step in opt.steps(STEPS):
        update(net, opt, next(itertools.islice(batches, step - taken, None)))
        taken = step + 1


def loader_of_the_rest(net, opt):
    batches = None
    for step in opt.steps(STEPS):
        if batches is None or step % BATCHES == 0:
            batches = iter(DataLoader(Subset(DATA, range(step % BATCHES * 2, len(DATA))), 2))
        update(net, opt, next(batches))


def short_epochs(net, opt):
    loader, batches = DataLoader(DATA, 2), None
    for step in opt.steps(STEPS):
        if batches is None or step % 7 == 0:
            batches = itertools.islice(loader, step % 7, None)
        update(net, opt, next(batches))


def average(net, opt, every=1, weight=0.1, keeps=False):
    other = copy.deepcopy(net).requires_grad_(False)
    if keeps:
        opt.keep(other)
    for step in opt.steps(STEPS):
        update(net, opt)
        if step % every == every - 1:
            for target, source in zip(other.parameters(), net.parameters(), strict=True):
                target.data.lerp_(source.data, weight)
    return other


def late_scheduler(net, opt, until=STEPS):
    scheduler = None
    for step in opt.steps(STEPS):
        if step == 1:
            scheduler = lr_scheduler.ExponentialLR(opt, 0.9)
        update(net, opt)
        if scheduler and step < until:
            scheduler.step()


def carried(net, opt, clear=lambda _: None):
    for _ in opt.steps(STEPS):
        (net(DATA) - 1).square().mean().backward()
        opt.step()
        for parameter in net.parameters():
            clear(parameter.grad)


def two_steps(net, opt):
    for _ in opt.steps(STEPS):
        update(net, opt, DATA[:4])
        update(net, opt, DATA[4:])


@pytest.mark.parametrize(
    ("script", "stop", "remedy"),
    [
        (cycled_loader, 15, "opt.batches"),
        (generated_loader, 15, "opt.batches"),
        (lazy_loader, 15, "opt.batches"),
        (average, 15, "opt.keep"),
        (average, STEPS, "opt.keep"),
        (lambda net, opt: average(net, opt, every=5), 7, "opt.keep"),
        (late_scheduler, 15, "create schedulers before the loop"),
        (carried, 15, "opt.zero_grad"),
        (two_steps, 15, "call it once"),
    ],
)
def test_loop_that_has_lost_state_stops(run, script, stop, remedy):
    run(script)
    with pytest.raises(RuntimeError, match=f"the result would be wrong; .*{remedy}.* --set train.accept_lost_state=true"):
        run(script, stop)


@pytest.mark.parametrize(
    ("script", "stops"),
    [
        (lazy_loader, [1, BATCHES + 1, STEPS]),
        (skipping_loader, range(1, STEPS + 1)),
        (loader_of_the_rest, [5, 15]),
        (short_epochs, [8, 9]),
        (lambda net, opt: average(net, opt, keeps=True), [15]),
        (lambda net, opt: average(net, opt, every=3, weight=1), [7, 15, STEPS]),
        (lambda net, opt: late_scheduler(net, opt, until=5), [15]),
        (lambda net, opt: carried(net, opt, lambda gradient: gradient.mul_(0)), [15]),
        (two_steps, [14]),
    ],
)
def test_loop_that_resumes_correctly_continues(run, script, stops):
    uninterrupted = run(script)
    for stop in stops:
        torch.testing.assert_close(run(script, stop), uninterrupted)


def test_unpicklable_scheduler_is_refused_before_the_first_step(run):
    def script(net, opt):
        scheduler = lr_scheduler.StepLR(opt, 1)
        scheduler.function = lambda: None
        next(opt.steps(1))

    with pytest.raises(RuntimeError, match=r"^StepLR: the scheduler's state_dict cannot be pickled"):
        run(script)
