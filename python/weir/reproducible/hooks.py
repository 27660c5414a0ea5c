"""Observe a script's forward passes, backward passes and updates, and apply the changes of a fork."""

from __future__ import annotations

import contextlib
import math
import weakref
from collections.abc import Callable, Iterator
from typing import Any

import torch
from torch._compile import _disable_dynamo
from torch.nn.parallel import DistributedDataParallel
from torch.optim import Optimizer
from torch.utils import _pytree
from torch.utils.data import DataLoader

from weir import gpu
from weir.reproducible import agent, attention, debugger, fingerprint, guard, journal, libraries, peers, scopes, scores, sigterm, watchdog
from weir.training import numerics


class _Pending:
    """What the script has done since its last update."""

    def __init__(self) -> None:
        self.batch: torch.Tensor | None = None  # the fingerprint of the first input
        self.loss: torch.Tensor | None = None  # the sum of the values on which backward was called
        self.has_gradients = False
        self.updating = False
        self.in_optimizer = False


_pending = _Pending()
_last_optimizer: Callable[[], Optimizer | None] = lambda: None  # noqa: E731  # a weak reference

uses_deepspeed = False


def applied_gradients() -> set[int]:
    """Return the ids of the parameters of the last update, unless a backward pass has followed it."""
    optimizer = None if _pending.has_gradients else _last_optimizer()
    return {id(parameter) for group in optimizer.param_groups for parameter in group["params"]} if optimizer else set()


def is_accumulating() -> bool:
    """Report whether there are gradients that no update has applied yet."""
    return _pending.has_gradients


def pending_loss() -> torch.Tensor | None:
    return _pending.loss


def continue_accumulating(loss: torch.Tensor | None) -> None:
    """Note that a restore has brought back gradients that no update has applied."""
    _pending.has_gradients, _pending.loss = True, loss


def install() -> None:
    """Make PyTorch deterministic as far as it allows without failing, and add the hooks."""
    if torch.backends.cuda.is_built():
        gpu.make_deterministic()
        attention.make_compiled_strict()
    else:
        numerics.enable_determinism(warn_only=True)
        gpu.watch_warnings()
    torch.utils.deterministic.fill_uninitialized_memory = False  # type: ignore[attr-defined]  # Only incorrect code reads such memory.

    # PyTorch passes the step method of every optimizer class through profile_hook_step. Its public hooks would do for the
    # journal, but cannot skip an update.
    add_hooks = Optimizer.profile_hook_step
    Optimizer.profile_hook_step = staticmethod(lambda step: guard.wrapped(add_hooks(step), _optimizer_step))  # type: ignore[method-assign, assignment]
    guard.wrap(getattr(torch.amp, "GradScaler", torch.cuda.amp.GradScaler), "step", _scaler_step)
    guard.call_after(torch.autograd, "backward", _note_backward, guard.CHECKPOINTS)
    guard.wrap(DistributedDataParallel, "_pre_forward", _pre_forward)
    guard.call_before(DataLoader, "_get_iterator", _check_loader, guard.VERDICT)
    _track_loaders()
    guard.wrap(Optimizer, "__init__", _create_optimizer)
    scores.install()
    if agent.plan().get("debug_at"):
        debugger.install()


def _track_loaders() -> None:
    from weir.reproducible.loaders import persistent, tracking

    if obstacle := libraries.loader_obstacle(torch.__version__):
        agent.warn(f"a restart loads the finished batches again, and does not restore persistent_workers, because {obstacle}")
        return
    tracking.install()
    sigterm.shield_loader_workers()
    guard.call_after(DataLoader, "__init__", persistent.register, guard.CHECKPOINTS)


def ignore_updates(function: Callable[..., Any], *arguments: Any, **keywords: Any) -> Any:
    """Call a function that updates an optimizer only to create its state."""
    was_in_optimizer, _pending.in_optimizer = _pending.in_optimizer, True
    try:
        return function(*arguments, **keywords)
    finally:
        _pending.in_optimizer = was_in_optimizer


def install_deepspeed(engine: type) -> None:
    """Note the use of DeepSpeed, which calls an optimizer once for each parameter group."""

    def note_engine(*_: object, **__: object) -> None:
        global uses_deepspeed
        uses_deepspeed = True

    def update(step: Callable[..., Any], *arguments: Any, **keywords: Any) -> Any:
        record = journal.current()
        with record.one_step() if record else contextlib.nullcontext():
            return step(*arguments, **keywords)

    guard.call_before(engine, "__init__", note_engine, guard.CHECKPOINTS)
    if agent.plan().get("numbering"):
        guard.wrap(engine, "step", update)


def _not_compiled(function: Callable[..., Any]) -> Callable[..., Any]:
    """Keep torch.compile from tracing a function. The script's code that the function calls is still compiled."""
    return _disable_dynamo(function, recursive=False)


@_disable_dynamo
def _begin_update(optimizer: Optimizer) -> journal.Journal | None:
    """Return the journal in which the update was begun, or None if it is not recorded."""
    global _last_optimizer
    with guard.Contained(guard.CHECKPOINTS):
        _last_optimizer = weakref.ref(optimizer)
        scores.watch(optimizer)
        record = journal.current()
        if record and not record.paused and record.begin_update(optimizer):
            _check_settings()
            return record
    return None


def _check_settings() -> None:
    if torch.backends.cudnn.benchmark and torch.cuda.is_initialized():
        agent.nondeterminism.add("it is not deterministic with cudnn.benchmark")
        agent.warn("cudnn.benchmark selects algorithms by timing, so a restart can change the result; remove that setting")


@_disable_dynamo
def _end_update(record: journal.Journal | None, optimizer: Optimizer) -> None:
    if record:
        with guard.Contained(guard.VERDICT):
            record.end_update(optimizer, _pending.batch, _pending.loss)
        with guard.Contained(watchdog.COST):
            watchdog.observe_step(record.step, record.state_bytes())


@contextlib.contextmanager
def _update(optimizer: Optimizer) -> Iterator[None]:
    """Record one update, however many wrappers it passes through."""
    global _pending
    if _pending.updating:
        yield
        return
    record = _begin_update(optimizer)
    _pending.updating = True
    try:
        yield
        _end_update(record, optimizer)
    finally:
        _pending = _Pending()


@_not_compiled
def _scaler_step(step: Callable[..., Any], scaler: Any, optimizer: Optimizer, *arguments: Any, **keywords: Any) -> Any:
    _unscale_loss(scaler)
    with _update(optimizer):
        return step(scaler, optimizer, *arguments, **keywords)


@_disable_dynamo
def _unscale_loss(scaler: Any) -> None:
    with guard.Contained(guard.METRICS):
        if _pending.loss is not None and scaler.is_enabled() and getattr(scaler, "_scale", None) is not None:
            _pending.loss = _pending.loss / scaler._scale.to(_pending.loss.device)


@_not_compiled
def _optimizer_step(step: Callable[..., Any], optimizer: Optimizer, *arguments: Any, **keywords: Any) -> Any:
    if _pending.in_optimizer:  # It calls an inner optimizer, or the method of its base class.
        return step(optimizer, *arguments, **keywords)
    with _update(optimizer):
        _pending.in_optimizer = True
        is_skipped, factor = _fork_changes()
        closure = arguments[0] if arguments else keywords.get("closure")
        if is_skipped:
            return closure() if callable(closure) else None  # Lightning runs its whole training step there.
        if factor == 1:
            return step(optimizer, *arguments, **keywords)
        rates = _ScaledRates(optimizer, factor)
        if callable(closure) and arguments:
            arguments = (rates.unscaled(closure), *arguments[1:])
        elif callable(closure):
            keywords["closure"] = rates.unscaled(closure)
        rates.scale()
        try:
            return step(optimizer, *arguments, **keywords)
        finally:
            rates.unscale()


@_disable_dynamo
def _fork_changes() -> tuple[bool, float]:
    """Return whether a fork skips the current step, and the factor of its learning rates."""
    plan = agent.plan()
    record = journal.current() if plan.get("skip_steps") or plan.get("rate_scales") else None
    step = record.step if record else 0
    is_skipped = any(steps["first"] <= step <= steps["last"] for steps in plan.get("skip_steps", ()))
    return is_skipped, math.prod(scale["factor"] for scale in plan.get("rate_scales", ()) if step > scale["after"])


class _ScaledRates:
    """Scales the learning rates during an update only, so that neither a scheduler nor a checkpoint can undo or repeat that."""

    def __init__(self, optimizer: Optimizer, factor: float) -> None:
        if any(group.get("lr") is None for group in optimizer.param_groups):
            raise RuntimeError(f"fork: {type(optimizer).__name__} has no learning rate to scale; fork without --scale-learning-rate")
        self._groups = optimizer.param_groups
        self._factor = factor
        self._rates: list[float] = []

    def scale(self) -> None:
        self._rates = [group["lr"] for group in self._groups]
        for group in self._groups:
            group["lr"] = group["lr"] * self._factor

    def unscale(self) -> None:
        for group, rate in zip(self._groups, self._rates, strict=False):
            group["lr"] = rate

    def unscaled(self, closure: Callable[[], object]) -> Callable[[], object]:
        """Wrap the script's closure, which may read or set the rates."""

        def call() -> object:
            self.unscale()
            loss = closure()
            self.scale()
            return loss

        return call


@_disable_dynamo
def _note_backward(tensors: Any, *_: object, **__: object) -> None:
    roots = tensors if isinstance(tensors, (list, tuple)) else [tensors]
    if all(getattr(root, "is_meta", False) for root in roots):  # The script counts operations.
        return
    _pending.has_gradients = True
    with guard.Contained(guard.METRICS):
        _add_loss(tensors)
    with guard.Contained(watchdog.COST):
        watchdog.observe_backward()


def _add_loss(tensor: Any) -> None:
    if type(tensor) is torch.Tensor and tensor.numel() == 1 and tensor.is_floating_point():
        loss = tensor.detach().to(torch.float32, copy=True)  # The script may scale its tensor in place.
        _pending.loss = loss if _pending.loss is None else _pending.loss.to(loss.device) + loss


@_disable_dynamo
def _pre_forward(pre_forward: Callable[..., Any], module: DistributedDataParallel, /, *inputs: Any, **keywords: Any) -> Any:
    if torch.is_grad_enabled():
        with guard.Contained("ranks are not compared, and a restart of three or more can change the rounding"):
            peers.attach(module)
        with guard.Contained(guard.VERDICT):
            _note_batch((inputs, keywords))
    return pre_forward(module, *inputs, **keywords)


def _note_batch(inputs: object) -> None:
    if _pending.batch is None:
        _pending.batch = fingerprint.of_sample([leaf for leaf in _pytree.tree_flatten(inputs)[0] if isinstance(leaf, torch.Tensor)])


def _create_optimizer(create: Callable[..., None], optimizer: Optimizer, params: Any, *arguments: Any, **keywords: Any) -> None:
    watchdog.has_optimizer = True
    if type(params) is set:
        with guard.Contained(guard.CHECKPOINTS):
            params = _in_fixed_order(params)
    create(optimizer, params, *arguments, **keywords)
    with guard.Contained(guard.METRICS):
        scores.watch(optimizer)  # A restart may evaluate before its first update.


def _in_fixed_order(parameters: set[torch.Tensor]) -> list[torch.Tensor]:
    """Order parameters as the script's variables reach them. The order of a set depends on their addresses."""
    from weir.reproducible.saver.graph import Graph

    nodes = Graph(scopes.of_script(())).by_id
    return sorted(parameters, key=lambda parameter: nodes[id(parameter)].index if id(parameter) in nodes else -1)


def _check_loader(loader: DataLoader[Any]) -> None:
    if loader.num_workers > 1 and not getattr(loader, "in_order", True):
        agent.nondeterminism.add("it is not deterministic with in_order=False")
        agent.warn("with in_order=False, the order of batches depends on timing, so the result is not reproducible; remove that setting")
