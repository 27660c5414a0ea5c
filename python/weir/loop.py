"""Train a PyTorch model in a custom loop, locally or across many machines."""

from __future__ import annotations

import atexit
import math
import pickle
import warnings
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import torch

from weir import gpu
from weir._task import messages
from weir._task.gang import ONE_OPTIMIZER, ClusterGang, Gang, gang
from weir._task.optimizers import COMMON, TORCH_SLOTS, Values, check
from weir.replica import find, groups, optimizer_state, placement, schedules, state
from weir.replica.batches import Batches, derive_seed, has_drawn_unseeded, has_own_seed, seed_all
from weir.replica.comparison import SUMMED, Comparison
from weir.replica.gradients import CarryDetector, ChangeDetector
from weir.replica.loops import Loop, were_written
from weir.replica.lost_state import LostStateDetector
from weir.replica.notes import FLAGS, STATE_WRITTEN, UNPICKLABLE_SCHEDULER, Note, Notes
from weir.replica.other_optimizers import OtherOptimizers
from weir.replica.positions import PositionDetector
from weir.replica.vector import Vector

_MAX_FROZEN_BYTES = 1 << 20  # Exchanging fewer frozen values is not worth a note.
_SCHEDULE_STEP = 4  # By this step, it is evident whether a scheduler advances with every step.


def _is_trained(parameter: torch.Tensor) -> bool:
    """Report whether the loop computes a gradient. A frozen parameter may still have one from before the loop."""
    return parameter.requires_grad and parameter.grad is not None


class DistributedOptimizer(torch.optim.Optimizer):
    """A data-parallel optimizer: each step applies the mean of the gradients of all replicas.

    In a `replicate` step of a workflow, the parameters are stored on parameter servers and the loop resumes after any
    failure. Elsewhere the script trains locally.

    Example:
        opt = weir.DistributedOptimizer(torch.optim.AdamW(net.parameters(), lr=0.003))
        for step, (x, y) in opt.batches(loader, epochs=3):
            opt.zero_grad()
            loss = loss_of(net(x), y)
            loss.backward()
            opt.step(loss)

    Args:
        parameters: The `torch.optim` optimizer to wrap: SGD, Adam, AdamW, Adagrad or RMSprop. To use one of Weir's
            optimizers instead, pass a module, or its `parameters()` or `named_parameters()`.
        optimizer: The name of one of Weir's optimizers, such as `"adam"`.
        learning_rate: The learning rate. Required with `optimizer`.
        **settings: Other settings of `optimizer`, named as in workflows, such as `schedule={"name": "cosine"}`.

    Raises:
        TypeError: The wrapped optimizer is not supported, or the arguments mix the two forms.
        ValueError: There are no trainable parameters, or `optimizer` is unknown.
    """

    def __init__(
        self,
        parameters: torch.nn.Module | Iterable[torch.Tensor] | Iterable[tuple[str, torch.Tensor]] | torch.optim.Optimizer,
        optimizer: str | None = None,
        *,
        learning_rate: float | None = None,
        **settings: Any,
    ) -> None:
        self._gang: Gang = gang()
        self._module = parameters if isinstance(parameters, torch.nn.Module) else None
        self._wrapped = parameters if isinstance(parameters, torch.optim.Optimizer) else None
        self._kind = ""  # the class name of the wrapped optimizer
        self._frozen: list[torch.Tensor] = []  # parameters that are not stored on the servers
        if self._wrapped is not None:
            if optimizer is not None or learning_rate is not None or settings:
                raise TypeError(
                    "DistributedOptimizer: a torch.optim optimizer already has its own learning rate and settings; omit the other arguments"
                )
            self._kind = groups.kind_of(self._wrapped)
            self._parameters = self._wrapped_parameters()
        elif optimizer is None or learning_rate is None:
            raise TypeError(
                'DistributedOptimizer: missing optimizer name or learning rate; use DistributedOptimizer(net, "adam", learning_rate=0.003)'
            )
        else:
            self._spec = check(optimizer, learning_rate, settings)
            named = groups.named(parameters)
            self._parameters = {name: parameter for name, parameter in named.items() if parameter.requires_grad}
            self._frozen = [parameter for parameter in named.values() if not parameter.requires_grad]
            self._groups = [{"params": list(self._parameters.values()), "lr": float(learning_rate)}]
        if not self._parameters:
            raise ValueError("DistributedOptimizer: no trainable parameters")
        # Optimizer.__init__ would copy the groups, which must remain shared with the wrapped optimizer.
        defaults = {"lr": learning_rate} if self._wrapped is None else self._wrapped.defaults
        self.__setstate__({"defaults": defaults, "state": defaultdict(dict)})
        self._notes = Notes(self._gang.refuses_loss)
        self._watch_states()  # The script may keep a reference to a state, so replace it before the loop starts.
        self._kept: dict[str, Any] = {}
        self._kept_per_replica: list[Any] = []
        self._schedulers: list[Any] = []  # set with several replicas
        self._unsharded_steps = 0  # the steps that the loops so far would have with one replica
        self._joined = False
        self._loads_state = False  # whether load_state_dict was asked to change the optimizer's state
        self._loop = Loop(0, 0, 0, 0)  # the latest loop, once the replica has joined
        self._step = 0  # the number of this iteration
        self._calls = 0  # calls of step in this iteration
        self._needs_restore = False  # whether a restart or rollback has changed the version since the last iteration
        self._replaying = False  # whether this iteration replays the one that produced the current version
        self._lost_state: LostStateDetector | None = None  # set after a restart
        self._position_detector: PositionDetector | None = None  # set after a restart
        self._carry_detector: CarryDetector | None = None  # set from a restart until the next step
        self._change_detector: ChangeDetector | None = None  # set with several replicas, until it detects a change

    @property
    def rank(self) -> int:
        """The rank of this replica, starting at 0."""
        return self._gang.rank

    @property
    def size(self) -> int:
        """The number of replicas (the world size)."""
        return self._gang.size

    @property
    def param_groups(self) -> list[dict[str, Any]]:  # type: ignore[override]
        """The parameter groups. Each step uses their current hyperparameters."""
        return self._groups if self._wrapped is None else self._wrapped.param_groups

    def keep(self, *objects: Any, per_replica: bool = False) -> None:
        """Save the state of additional objects with every step, so that it survives a restart. Call this before the loop.

        The trained modules and their schedulers are saved automatically.

        Args:
            *objects: Modules, such as an exponential moving average of the model, or objects with `state_dict` and
                `load_state_dict`, such as the best score so far.
            per_replica: Whether each replica keeps its own state, as a data reader or a running loss needs. By default,
                all replicas share one state, and the run gets a note if theirs differ.

        Raises:
            RuntimeError: The loop has started.
            TypeError: An object is an optimizer or has no `state_dict`.
            ValueError: An object is kept both with and without `per_replica`.
        """
        if self._joined:
            raise RuntimeError("opt.keep: the training loop has already started; call it before opt.steps or opt.batches")
        if per_replica and not self._gang.sums:
            raise RuntimeError("opt.keep: per_replica needs the training rules of edition 6; upgrade the cluster and submit a new run")
        for item in objects:
            if isinstance(item, torch.optim.Optimizer) or not (hasattr(item, "state_dict") and hasattr(item, "load_state_dict")):
                raise TypeError(
                    f"opt.keep: {type(item).__name__} cannot be saved and restored; "
                    "pass a module, or a scheduler or other object with a state_dict"
                )
            is_shared = any(item is other for other in self._kept.values())
            is_private = any(item is other for other in self._kept_per_replica)
            if is_shared if per_replica else is_private:
                raise ValueError(f"opt.keep: {type(item).__name__} is kept both with and without per_replica; remove one of the calls")
            if per_replica and not is_private:
                self._kept_per_replica.append(item)
            elif not per_replica and not is_shared:
                self._kept[f"kept{len(self._kept)}"] = item

    def steps(self, count: int, *, seed: int | None = None) -> Iterator[int]:
        """Yield the numbers of the remaining training steps. After a failure, numbers may repeat.

        A script can run several loops, one after another. Each continues the numbering of the previous one.
        The numbers count from 0, whereas metrics, events and errors count from 1: the value 102 is their step 103.

        Args:
            count: The number of steps of this loop.
            seed: If set, each step seeds PyTorch, NumPy and `random` from (seed, step, rank), so that dropout is
                reproducible after a failure.

        Raises:
            RuntimeError: An iteration did not call `step`.
        """
        loop = self._enter(count, 0, count)
        if 0 < loop.first < count and not isinstance(self._gang, ClusterGang):
            warnings.warn(f"opt.steps: this loop runs {count} steps in addition to the {loop.first} of earlier loops", stacklevel=2)
        for step in self._iterations(loop, seeded=seed is not None):
            if seed is not None:
                seed_all(derive_seed(seed, step, self.rank))
            yield step

    def batches(self, loader: torch.utils.data.DataLoader, epochs: int = 1, *, seed: int | None = None) -> Batches:  # type: ignore[type-arg]
        """Shard a loader's batches across the replicas, and resume at the same batch after a failure.

        Each loop over the result runs further epochs, so ten loops of one epoch train like one loop of ten.

        Args:
            loader: A `DataLoader` of a map-style dataset.
            epochs: The number of passes over the dataset.
            seed: The seed for shuffling, random transforms and each step, as in `steps`. It replaces the script's own
                seed. The default is 0, with a warning if the script has set another.

        Returns:
            An iterable of `(step, batch)` whose `len()` is the number of steps in its epochs.

        Raises:
            TypeError: The loader is not a `DataLoader` of a map-style dataset.
        """

        def enter(count: int, epochs: int) -> Loop:
            return self._enter(count, epochs, batches.unsharded_steps)

        replaces_seed = seed is None and has_own_seed(loader)
        batches = Batches(
            loader,
            epochs,
            seed or 0,
            self.rank,
            self.size,
            lambda _: self._iterations(self._loop, seeded=True),
            enter=enter,
            gang=self._gang,
            on_random=(lambda: self._notes.add(Note.SEED)) if replaces_seed else None,
        )
        return batches

    def zero_grad(self, set_to_none: bool = True) -> None:
        """Reset the gradients."""
        for group in self.param_groups:
            for parameter in group["params"]:
                if set_to_none:
                    parameter.grad = None
                elif parameter.grad is not None:
                    parameter.grad.detach_().zero_()

    def step(  # type: ignore[override]
        self, loss: torch.Tensor | float | Callable[[], Any] | None = None, *, records: int = 1, closure: Callable[[], Any] | None = None
    ) -> Any:
        """Update the parameters with the mean gradient of all replicas.

        Args:
            loss: The loss to log for `weir run metrics`, or a closure.
            records: This replica's batch size. Pass it if batch sizes differ between replicas, so that every record has
                the same weight.
            closure: A function that returns the loss. It is called once.

        Returns:
            The closure's result, or None without a closure.

        Raises:
            RuntimeError: The call is not inside a loop over `steps` or `batches`, or the update would ignore a change that the
                loop has made to the optimizer.
        """
        if not self._joined:
            if isinstance(self._gang, ClusterGang) and hasattr(self._gang, "values"):
                raise RuntimeError(f"opt.step: the loop belongs to another optimizer; {ONE_OPTIMIZER}")
            raise RuntimeError(
                "opt.step: called outside a loop, so the number of steps is unknown; "
                "write the loop as 'for step in opt.steps(1000):' or 'for step, batch in opt.batches(loader):'"
            )
        if self._vector.values is not self._gang.values:
            raise RuntimeError(f"opt.step: another optimizer has started its own loop; {ONE_OPTIMIZER}")
        if callable(loss):
            closure = loss
        result = None
        if closure is not None:
            with torch.enable_grad():
                loss = result = closure()
        if self._wrapped is not None:
            # Without this, the wrapped optimizer's schedulers warn that they were called before the optimizer.
            self._wrapped._opt_called = True  # type: ignore[attr-defined]
        self._calls += 1
        self._loop.stepped = True
        self._check_state_unchanged()
        if self._calls > 1 and self._lost_state:
            self._notes.add(Note.STEPS)
        if self._calls == 1 and self._position_detector and self._position_detector.is_lost(self._step, self._loop.first):
            self._notes.add_loss(Note.LOADER)
        with torch.no_grad():
            if self._replaying or self._needs_restore:
                self._restore()
            else:
                self._check_gradients()
                self._exchange(records, float("nan") if loss is None else float(loss) * records)  # type: ignore[arg-type]
        if self._change_detector:
            self._change_detector.start()
        return result

    def add_param_group(self, param_group: dict[str, Any]) -> None:
        """Add a group to the wrapped optimizer, before the loop."""
        if self._wrapped is None or self._joined:
            raise RuntimeError(
                "opt.add_param_group: requires a torch.optim optimizer and must be called before the training loop; "
                "add the group up front and freeze it until it is needed"
            )
        self._wrapped.add_param_group(param_group)

    def state_dict(self) -> dict[str, Any]:
        """Return the hyperparameters. The optimizer's state is on the servers and in their checkpoints."""
        self._notes.add(Note.OPTIMIZER_STATE)
        return dict(super().state_dict())

    def load_state_dict(self, state_dict: dict[str, Any]) -> None:
        """Load the hyperparameters. Optimizer state, such as moments, cannot be loaded."""
        self._loads_state |= self._joined or bool(state_dict["state"])  # This is an error only if training follows.
        for group, saved in zip(self.param_groups, state_dict["param_groups"], strict=True):
            group.update({key: value for key, value in saved.items() if key != "params"})

    def _enter(self, count: int, epochs: int, unsharded_steps: int) -> Loop:
        """Begin a loop of `count` steps, which would have `unsharded_steps` with one replica."""
        if not self._joined:
            self._loop, self._unsharded_steps = Loop(0, count, 0, epochs), unsharded_steps
            with torch.no_grad():
                self._join(count)
            return self._loop
        if (loop := self._loop.following(count, epochs)) is self._loop:
            if loop.reentered:
                self._notes.add(Note.REENTERED)
            self._replaying &= self._calls == 0
            return loop
        self._check_extensible()
        self._gang.extend(loop.end)
        self._unsharded_steps += unsharded_steps
        if min(self._gang.version, loop.end) > loop.first:  # This replica has restarted, and is catching up with the job.
            self._needs_restore = True
            self._notes.add(Note.LOOPS)
        if self._change_detector:
            self._change_detector.start()
        self._loop = loop
        return loop

    def _check_extensible(self) -> None:
        """Refuse a further loop if the first one had to state the length of the whole job."""
        schedule = self._spec.get("schedule") or {}
        if schedule.get("name") == "cosine" and not schedule.get("steps"):
            problem = "the cosine schedule has decayed to 0 in the first; set the schedule's 'steps', or"
        elif self._gang.stop < math.inf:
            problem = "successive halving needs the total number of steps at the start;"
        else:
            return
        raise RuntimeError(f"a second training loop began, but {problem} write one loop, such as opt.batches(loader, epochs=10)")

    def _iterations(self, loop: Loop, seeded: bool) -> Iterator[int]:
        """Yield step numbers.

        A parameter version holds the state at the end of opt.step(), before the rest of that iteration
        (scheduler.step(), clamping and so on). A replica that resumes at version n therefore replays iteration n-1, in
        which opt.step() only restores version n. It also replays the last iteration of each earlier loop, because the
        code between loops may use the variables that an iteration sets.
        """
        while self._needs_restore or self._replaying or self._gang.version < min(loop.end, self._gang.stop):
            if self._needs_restore:
                self._position_detector = PositionDetector()  # A kept object may skip ahead when it is restored.
                with torch.no_grad():
                    self._restore()
                self._needs_restore, self._replaying = False, self._gang.version > 0
                self._lost_state = LostStateDetector(list(self._parameters.values()), self._stored_members, seeded)
            step, self._calls = min(self._gang.version, loop.end) - self._replaying, 0
            self._step = step
            if not self._replaying:
                self._gang.begin_step()
            yield step
            if self._calls == 0:
                raise RuntimeError(
                    f"step {step + 1}: opt.step() was not called; call it once per iteration, and accumulate gradients within one "
                    "iteration; GradScaler skips the call after an overflow, so use autocast with torch.bfloat16 and no scaler"
                )
            if self._replaying and self._lost_state:
                self._replaying = False
                if self._gang.version <= loop.end:  # Otherwise, a later loop restores the files.
                    self._notes.add_appended(self._gang.appended_files())
                if self._gang.version < loop.end and (self._gang.version - loop.first) % self._calls:
                    self._notes.add_loss(Note.STEPS)
                self._check_lost_state()
                self._lost_state.scan()  # The first iteration may have created an iterator.
        loop.exhausted = True
        self._check_lost_state()
        if sum(p.nbytes for p in self._parameters.values() if not p.requires_grad) >= _MAX_FROZEN_BYTES:
            self._notes.add(Note.FROZEN)
        if self._change_detector:
            self._change_detector.stop()
        if isinstance(self._gang, ClusterGang) and were_written(self._parameters.values(), self._vector.values):
            self._notes.add(Note.LAST_WRITE if self._gang.controls else Note.EDITION)

    def _watch_states(self) -> None:
        self._states = [optimizer_state.watch(optimizer) for optimizer in (self, self._wrapped) if optimizer is not None]

    def _has_state(self) -> bool:
        return self._spec["name"] not in ("sgd", "torch_sgd")

    def _state_used(self) -> None:
        if self._has_state():
            self._notes.add(Note.OPTIMIZER_STATE)

    def _check_state_unchanged(self) -> None:
        """Refuse a step after the loop has written to the optimizer's state, or has reassigned it as load_state_dict does."""
        optimizers = [optimizer for optimizer in (self, self._wrapped) if optimizer is not None]
        was_written = any(each.state is not watched or watched.was_written for each, watched in zip(optimizers, self._states, strict=True))
        if (was_written or self._loads_state) and self._has_state():
            raise RuntimeError(f"opt.step: {STATE_WRITTEN}")

    def _check_start(self) -> None:
        """Refuse an optimizer whose steps would differ from the servers'. A job that resumes has its own state, and continues."""
        is_new = self._gang.version == 0
        if self._wrapped is not None and groups.is_customized(self._wrapped):
            if is_new:
                raise RuntimeError(f"{self._kind}: {Note.CUSTOM.value}")
            self._notes.add(Note.CUSTOM)
        if self._loads_state or groups.has_state(self) or (self._wrapped is not None and groups.has_state(self._wrapped)):
            if is_new:
                raise RuntimeError(f"DistributedOptimizer: {STATE_WRITTEN}")
            self._notes.add(Note.OPTIMIZER_STATE)
        self._loads_state = False

    def _wrapped_parameters(self) -> dict[str, torch.Tensor]:
        """Return the parameters of all groups. Frozen ones are included, since they may be unfrozen later."""
        named = groups.named([parameter for group in self.param_groups for parameter in group["params"]])
        return {name: p for name, p in named.items() if p.requires_grad or (self._gang.controls and p.is_floating_point())}

    def _join(self, steps: int) -> None:
        self._first_settings = self._settings()
        if self._wrapped is not None:
            self._parameters = self._wrapped_parameters()
            if self._gang.controls:
                self._spec = {"name": groups.algorithm(self._kind, self._first_settings), "rate": 1.0}
            else:
                self._spec = groups.constant(self._kind, self._first_settings)
        self._positions = {id(parameter): i for i, parameter in enumerate(self._parameters.values())}
        if any(parameter.dtype != torch.float32 for parameter in self._parameters.values()):
            self._notes.add(Note.PRECISION)
        placement.check(self._gang, list(self._parameters.values()), self._notes)
        modules = find.modules(list(self._parameters.values())) if self._module is None else [self._module]
        kept = self._kept | self._find_schedulers()
        self._has_plateau = any(isinstance(item, torch.optim.lr_scheduler.ReduceLROnPlateau) for item in kept.values())
        self._state = state.State(self._parameters, modules, self._module is not None, kept, pooled=self._gang.sums)
        self._private = state.PrivateState(self._kept_per_replica)
        if any(self._state.has_module(module) for module in self._private.modules):
            raise ValueError("opt.keep: a module with per_replica=True is part of a trained or shared module; keep only separate modules")
        private = [member for module in self._private.modules for member in state.members(module, parameters=True)]
        self._stored_members = [*self._state.members, *private]
        if self._gang.controls:
            self._first_state = self._state.dump(self.param_groups, 0)
            self._first_pool = self._state.pool.copy()
            reserved = FLAGS + state.capacity(self._first_state) + self._state.pool.extra_capacity
            summed = self._state.pool.size + self.size * self._private.slot_size + (SUMMED if self._gang.sums else 0)
            self._vector = Vector(self._gang, self._parameters, self._state.averages, reserved, self._spec, steps, self._rewrite, summed)
            self._needs_restore = isinstance(self._gang, ClusterGang) and self._gang.version > 0
        else:
            self._vector = Vector(self._gang, self._parameters, {}, 0, self._spec, steps, self._rewrite)
            if self._kept or self._state.averages:
                self._notes.add(Note.EDITION)
        self._check_start()
        if self._vector.was_replaced and has_drawn_unseeded():
            self._notes.add(Note.UNSEEDED)
        self._vector.read()
        others = None
        if isinstance(self._gang, ClusterGang):
            stored = [*self._parameters.values(), *(member.tensor for member in (*self._state.averages.values(), *private))]
            others = OtherOptimizers([self, self._wrapped], list(self._parameters.values()), modules, stored, self._gang, self._notes)
        self._comparison = Comparison(self._gang, self._state, self._kept, others, self._notes)
        if self.size > 1:
            self._schedulers = [item for item in kept.values() if isinstance(item, torch.optim.lr_scheduler.LRScheduler)]
            atexit.register(self._check_schedules)  # Until the script exits, further loops may follow.
            self._change_detector = ChangeDetector(self._parameters.values())
            self._change_detector.start()
        self._watch_states()
        for watched in self._states:
            watched.on_use = self._state_used
        self._joined = True

    def _find_schedulers(self) -> dict[str, Any]:
        """Return the schedulers that were not passed to keep, by a name that is the same in every process."""
        optimizers = [self] if self._wrapped is None else [self, self._wrapped]
        self._late_scheduler = schedules.LateScheduler(optimizers)
        self._incomplete = False  # whether a restart loses the state of a scheduler
        found: dict[str, Any] = {}
        for scheduler in find.schedulers(optimizers):
            if not any(scheduler is item for item in (*self._kept.values(), *self._kept_per_replica)):
                try:
                    name = f"{type(scheduler).__name__} {derive_seed(state.dumps(scheduler.state_dict()))}"
                except (pickle.PicklingError, AttributeError, RecursionError, TypeError, ValueError) as error:
                    if self._notes.refuses_loss:
                        raise RuntimeError(f"{type(scheduler).__name__}: {UNPICKLABLE_SCHEDULER}") from error
                    self._incomplete = True
                    continue
                self._incomplete |= name in found
                found[name] = scheduler
        return dict(sorted(found.items()))

    def _check_schedules(self) -> None:
        """Warn about a schedule that advances with every step, but has the length of a job with one replica."""
        if self._unsharded_steps > self._loop.end and schedules.any_lasts(self._schedulers, self._unsharded_steps, self._gang.version):
            self._notes.add(Note.SCHEDULE)

    def _settings(self) -> list[dict[str, Any]]:
        if self._wrapped is None:
            return [{"rate": groups.translate("", self._groups[0])["rate"]}]
        return [groups.translate(self._kind, group) for group in self.param_groups]

    def _control(self) -> messages.Control:
        """Return this step's hyperparameters and the tensors without a gradient. Refuse changes that would be ignored."""
        settings = self._settings()
        group_of, absent = [0] * len(self._parameters), set(self._positions.values())
        untrained = any(_is_trained(parameter) for parameter in self._frozen)
        for index, group in enumerate(self.param_groups):
            for parameter in group["params"]:
                if (position := self._positions.get(id(parameter))) is None:
                    untrained |= _is_trained(parameter)
                    continue
                group_of[position] = index
                if parameter.grad is not None and (settings[index]["rate"] or self._spec["name"] != "ftrl"):  # FTRL divides by the rate.
                    absent.discard(position)
        if untrained:
            raise RuntimeError(f"opt.step: {Note.UNTRAINED.value}")
        if not self._gang.controls:
            if settings != self._first_settings:
                self._notes.add(Note.EDITION)
        elif self._wrapped is None:
            if not self._groups[0].keys().isdisjoint((*COMMON, "momentum", "betas", "eps")):
                raise RuntimeError(f"opt.step: {Note.SETTINGS.value}")
        elif TORCH_SLOTS[groups.algorithm(self._kind, settings)] > TORCH_SLOTS[self._spec["name"]]:
            raise RuntimeError(f"opt.step: {Note.SETTINGS.value}")
        return {"absent": sorted(absent), "groups": settings, "group_of": group_of}

    def _check_gradients(self) -> None:
        if self._carry_detector and self._carry_detector.finish():
            if self._carry_detector.is_certain:
                self._notes.add_loss(Note.CARRIED)
            self._notes.add(Note.CARRIED)
        self._carry_detector = None
        if self._change_detector and self._change_detector.check():
            self._notes.add(Note.CLIPPING)
            self._change_detector.stop()
            self._change_detector = None

    def _exchange(self, records: int, loss: float) -> None:
        """Send this replica's gradient and read the updated parameters."""
        vector, control, expected = self._vector, self._control(), self._gang.version + 1
        self._records = records
        complete = vector.write_gradients(records)
        vector.keep_aliases()
        if not self._gang.controls:
            self._gang.notes = self._notes.take_new()
            self._gang.step(records, loss)
            vector.read()
            return
        writes, checksum = vector.take_writes()
        if not isinstance(self._gang, ClusterGang) and expected & (expected - 1):
            # A local run never restores its state. It still serializes the state at powers of two, to raise the same
            # errors as a cluster.
            self._gang.step(records, loss, control)
            vector.read()
            return
        checksums = self._comparison.checksums(expected, self._loop.end)
        if self._late_scheduler.is_lost():
            self._notes.add_loss(Note.STATE)
        scheduling = self._gang.tracks_loss and self._late_scheduler.observe()
        local_state = self._state.dump(self.param_groups, checksum, checksums, scheduling)
        self._private.update()
        self._write_sums()
        if expected == _SCHEDULE_STEP and self._loop.epochs > 1:  # A loop over several epochs is usually the whole job.
            self._check_schedules()
        if self._lost_state:
            if not complete:
                self._notes.add(Note.MODULE)
            self._check_lost_state(checks_all=self._lost_state.is_due() or expected == self._loop.end)
        self._gang.nondeterministic = gpu.nondeterministic
        if gpu.nondeterministic:
            self._notes.add(Note.NONDETERMINISTIC)
        self._notes.send(vector.flag_distances)
        self._gang.notes = self._notes.take_new()
        if self.rank == 0:
            control["writes"] = [*writes, {"first": vector.state_first, "count": state.encode(local_state, vector.new_state)}]
        else:
            control = {"absent": control["absent"]}
        if vector.sums.size:
            control["summed"] = {"first": vector.sums_first, "count": vector.sums.size}
        self._gang.step(records, loss, control)
        vector.read()
        self._notes.receive(vector.flags)
        self._needs_restore = self._gang.version != expected
        if self._needs_restore:
            return
        self._comparison.check_models(vector.sums)
        stored, pool = state.decode(vector.state), self._state.pool
        if stored and (stored != local_state or (self.rank > 0 and not pool.matches(vector.sums))):
            adopted = pool.load(stored, vector.sums)
            self._comparison.check(adopted, pool.load(local_state, None), vector.was_replaced)
            self._state.adopt(adopted)

    def _slot(self, values: Values) -> Values:
        """Return this replica's part of the summed values."""
        return values[self._state.pool.size + self.rank * self._private.slot_size :][: self._private.slot_size]

    def _write_sums(self) -> None:
        """Add the state that travels with the gradient."""
        if self.rank == 0:
            self._state.pool.write(self._vector.addends)
        if self._private.slot_size:
            state.encode(self._private.dumped, self._slot(self._vector.addends))
        self._comparison.write(self._vector.addends)

    def _rewrite(self) -> None:
        """Write the gradient of the pending step again, because the worker has replaced its buffers."""
        self._vector.write_gradients(self._records)
        if self._gang.controls:
            self._write_sums()
            self._notes.send(self._vector.flag_distances)

    def _restore(self) -> None:
        """Restore the state of the current version."""
        self._vector.reset()
        self._notes.receive(self._vector.flags)
        self._notes.add(Note.RESTART)
        if self._has_plateau:
            self._notes.add(Note.PLATEAU)
        if self._carry_detector:
            self._carry_detector.finish()
        if self._gang.version <= self._loop.end:  # The script has caught up with the job.
            self._gang.restore_files()
        if self._gang.version:
            stored, sums, slot = state.decode(self._vector.state), self._vector.sums, self._slot(self._vector.sums)
        else:
            stored, sums, slot = self._first_state, self._first_pool, None
        pool = self._state.pool
        loaded = {} if stored is None else pool.load(stored, sums)
        has_objects = self._state.restore(loaded, self.param_groups) if loaded else not self._state.has_objects
        has_private = self._private.restore(slot)
        self._late_scheduler.restore(loaded.get("scheduling", False))
        if not has_objects or not has_private:
            self._notes.add_loss(Note.STATE)
        # An omitted tensor is often a temporary copy, and a scheduler from the loop may have finished or be created again.
        if not loaded or pool.has_omitted or self._incomplete or self._late_scheduler.exists:
            self._notes.add(Note.STATE)
        self._carry_detector = CarryDetector(self._parameters.values())

    def _check_lost_state(self, checks_all: bool = True) -> None:
        if not self._lost_state:
            return
        if self._lost_state.has_lost_module(checks_all):
            self._notes.add_loss(Note.MODULE)
        if self._lost_state.has_changed_module:
            self._notes.add(Note.MODULE)
        for note in self._lost_state.check() if checks_all else ():
            self._notes.add(note)
