"""Observe the optimizers that a script steps beside its DistributedOptimizer. They use only their own replica's gradients."""

from __future__ import annotations

import functools
import weakref
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import torch
from torch.optim.optimizer import register_optimizer_step_post_hook
from torch.utils.hooks import RemovableHandle

from weir._task.gang import ONE_OPTIMIZER, Gang
from weir.replica import state
from weir.replica.notes import Note, Notes

_WATCHED_STEPS = 16  # the number of steps for which backward passes are observed after an optimizer has appeared


@dataclass
class _Group:
    """The parameters of another optimizer. A script may create a new optimizer for them in every step."""

    kind: str  # the optimizer's class name
    first_version: int
    private: list[weakref.ref[torch.Tensor]]  # the tensors that Weir does not store
    persists: bool = False  # whether the tensors were stepped at several versions, unlike an inner loop's tensors
    is_model: bool = False  # whether they train together with the wrapped optimizer's parameters, unlike those of a probe

    def tensors(self) -> list[torch.Tensor]:
        return [tensor for reference in self.private if (tensor := reference()) is not None]


class OtherOptimizers:
    """Warns about other optimizers, and refuses those that make the replicas' models diverge.

    Parameters belong to the model if they are in a trained module, share a backward pass with the trained parameters, or
    take turns with them in being frozen, as the two networks of a GAN do.
    """

    def __init__(
        self,
        own: Sequence[object],
        trained: Sequence[torch.Tensor],
        modules: Sequence[torch.nn.Module],
        stored: Sequence[torch.Tensor],
        gang: Gang,
        notes: Notes,
    ) -> None:
        """Observe all optimizers but `own`. `modules` contain the `trained` parameters, and `stored` has all that a restart restores."""
        self._own, self._trained, self._gang, self._notes = own, trained, gang, notes
        self._stored = {id(tensor) for tensor in stored}
        self._in_modules = {id(parameter) for module in modules for parameter in module.parameters()}
        self._groups: dict[int, _Group] = {}  # by the ID of the first parameter
        self._hooks: list[RemovableHandle] = []
        self._watched_until = 0
        # the latest backward pass and the groups it reached; None is the group that Weir trains
        self._backward, self._reached = -1, set[int | None]()
        register_optimizer_step_post_hook(self._stepped)

    def _stepped(self, optimizer: torch.optim.Optimizer, *_: Any) -> None:
        if any(optimizer is each for each in self._own):
            self._after_own_step()
            return
        parameters = [parameter for group in optimizer.param_groups for parameter in group["params"]]
        if not parameters:
            return
        key = id(parameters[0])
        if (group := self._groups.get(key)) is None:
            private = [weakref.ref(parameter) for parameter in parameters if id(parameter) not in self._stored]
            group = self._groups[key] = _Group(type(optimizer).__name__, self._gang.version, private)
            weakref.finalize(parameters[0], self._groups.pop, key, None)
        if not group.persists and group.first_version != self._gang.version:
            group.persists = True
            self._examine(key, group, optimizer)
        if group.persists and not any(parameter.requires_grad for parameter in self._trained):
            group.is_model = True

    def _examine(self, key: int, group: _Group, optimizer: torch.optim.Optimizer) -> None:
        parameters = [tensor for tensor in group.tensors() if isinstance(tensor, torch.nn.Parameter)]
        if parameters or any(value is not None for slots in optimizer.state.values() for value in _values(slots)):
            self._notes.add(Note.SECOND_OPTIMIZER)
        group.is_model = any(id(parameter) in self._in_modules for parameter in parameters)
        if parameters and not group.is_model and self._gang.size > 1:
            self._watched_until = self._gang.version + _WATCHED_STEPS
            for owner, tensors in (key, parameters), (None, self._trained):
                self._hooks += [tensor.register_hook(functools.partial(self._reach, owner)) for tensor in tensors if tensor.requires_grad]

    def _reach(self, key: int | None, _: torch.Tensor) -> None:
        """Record that a backward pass has computed a gradient of a group."""
        if (backward := torch._C._current_graph_task_id()) != self._backward:
            self._backward, self._reached = backward, set()
        self._reached.add(key)
        if None in self._reached:
            for each in self._reached:
                if each is not None and each in self._groups:
                    self._groups[each].is_model = True

    def _after_own_step(self) -> None:
        if not self._hooks:
            return
        for group in list(self._groups.values()):
            if group.persists and not any(tensor.requires_grad for tensor in group.tensors()):
                group.is_model = True
        if self._gang.version > self._watched_until:
            while self._hooks:
                self._hooks.pop().remove()

    def _of_model(self) -> list[_Group]:
        return [group for group in list(self._groups.values()) if group.persists and group.private and group.is_model]

    def checksum(self) -> int | None:
        """Return a 32-bit checksum of the model's parameters that other optimizers train, or None if there are none."""
        groups = self._of_model()
        return sum(state.checksum(group.tensors()) for group in groups) % (1 << 32) if groups else None

    def divergence(self) -> RuntimeError:
        """Return the error for a checksum that differs between the replicas."""
        kinds = " or ".join(sorted({group.kind for group in self._of_model()}))
        return RuntimeError(
            f"{kinds}: this second optimizer uses only its replica's gradient, so the replicas' models have diverged by step "
            f"{self._gang.version}; {ONE_OPTIMIZER}"
        )


def _values(slots: Any) -> Any:
    return slots.values() if isinstance(slots, dict) else [slots]
