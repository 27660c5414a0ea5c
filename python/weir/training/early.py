"""Hand finished gradients to the worker during the backward pass, so that it can send them meanwhile."""

from __future__ import annotations

import collections
import functools
import math
import sys
from collections.abc import Callable, Mapping
from typing import NamedTuple

import torch

from weir._task import messages
from weir.training import copying
from weir.training.errors import UserError

# Smaller tensors are reported together with the next, because each report wakes the worker.
_MIN_REPORTED_VALUES = 1 << 14


class _Kind(NamedTuple):
    """The code in a backward pass that could change an accumulated gradient, as far as it is visible beforehand."""

    functions: frozenset[tuple[str, int]]
    hooks: int


class EarlyGradients:
    """Writes each parameter's gradient as soon as autograd has accumulated it, and reports that in an interim response.

    A reported gradient cannot be taken back. So the first backward pass of each kind reports nothing, and only observes
    whether the gradients are final when their hooks run.
    """

    def __init__(self, parameters: Mapping[str, torch.nn.Parameter], respond: Callable[[messages.GradientResponse], None]) -> None:
        self.written: set[int] = set()  # the positions of the parameters whose gradient is in the result
        self._parameters = list(parameters.items())
        self._respond = respond
        self._has_hooks = False
        self._is_disabled = False  # set once a gradient has changed after its hook
        self._observed: set[_Kind] = set()
        self._is_observing = False  # whether the current backward pass is the first of its kind
        self._destinations: list[torch.Tensor] | None = None
        self._seen: dict[int, tuple[torch.Tensor, int]] = {}  # each gradient and its version when its hook first ran
        self._unreported: list[int] = []
        self._loss: float | None = None  # set during a backward pass with hooks

    def begin(self, destinations: list[torch.Tensor] | None) -> None:
        """Set where the next backward pass writes the gradients, or None if it does not."""
        self.written.clear()
        self._destinations = None if self._is_disabled else destinations

    def backward(self, loss: torch.Tensor) -> None:
        """Run the backward pass."""
        # The worker explains a loss that is not finite better than a server could.
        if self._destinations is None or not math.isfinite(value := loss.item()):
            loss.backward()
            return
        if not self._has_hooks:
            self._has_hooks = True
            for index, (_, parameter) in enumerate(self._parameters):
                if parameter.requires_grad:
                    parameter.register_post_accumulate_grad_hook(functools.partial(self._accumulated, index))
        kind = self._kind_of(loss)
        self._is_observing = kind not in self._observed
        self._loss = value
        try:
            loss.backward()
            self._check(self._destinations)
            self._observed.add(kind)
        finally:
            self._loss = self._destinations = None
            self._seen.clear()
            self._unreported.clear()

    def _kind_of(self, loss: torch.Tensor) -> _Kind:
        hooks = sum(len(parameter._post_accumulate_grad_hooks or ()) for _, parameter in self._parameters)
        return _Kind(frozenset(_count_python_functions(loss).items()), hooks)

    def _accumulated(self, index: int, parameter: torch.Tensor) -> None:
        gradient = parameter.grad
        if self._loss is None or self._destinations is None or gradient is None or index in self._seen:
            return
        self._seen[index] = gradient, gradient._version
        if gradient.is_cuda:
            torch.cuda.synchronize()  # The copy would wait for the computation too.
        with copying.stopwatch:
            self._destinations[index].copy_(gradient)
        if self._is_observing:
            return
        self.written.add(index)
        self._unreported.append(index)
        if gradient.numel() >= _MIN_REPORTED_VALUES:
            self._respond({"final": self._unreported, "loss": self._loss})
            self._unreported.clear()

    def _check(self, destinations: list[torch.Tensor]) -> None:
        """Find a gradient that changed after its hook, as happens when several nested backward passes reach a parameter."""
        for index, (gradient, version) in self._seen.items():
            name, parameter = self._parameters[index]
            unchanged = parameter.grad is gradient and gradient._version == version
            # A write through .data does not change the version, so the values are compared too. That is possible only in
            # an observed step, because in other steps the worker may change them.
            if unchanged and (not self._is_observing or _same_bits(gradient, destinations[index])):
                continue
            if not self._is_observing:
                raise UserError(
                    f"the gradient of {name} changed after it was sent, although it did not in earlier steps; "
                    f"pass use_reentrant=False to torch.utils.checkpoint, and do not modify .grad in hooks"
                )
            print(
                f"weir: the gradient of {name} changes after its hook, so transfers do not overlap with the backward pass", file=sys.stderr
            )
            self._is_disabled = True
            return


def _count_python_functions(loss: torch.Tensor) -> collections.Counter[str]:
    """Count by name the nodes of a loss's graph whose backward pass is written in Python, such as reentrant checkpoints."""
    counts: collections.Counter[str] = collections.Counter()
    visited = set()
    pending = [loss.grad_fn]
    while pending:
        node = pending.pop()
        if node is None or node in visited:
            continue
        visited.add(node)
        if isinstance(node, torch.autograd.function.BackwardCFunction):
            counts[node.name()] += 1
        for successor, _ in node.next_functions:
            pending.append(successor)
    return counts


def _same_bits(gradient: torch.Tensor, copy: torch.Tensor) -> bool:
    """Report whether a gradient equals its float32 copy, in which NaN equals NaN."""
    return bool(torch.equal(gradient.to(copy).view(torch.int32), copy.view(torch.int32)))
