"""Hand finished gradients to the worker during the backward pass, so that it can send them meanwhile."""

from __future__ import annotations

import functools
import math
import sys
from collections.abc import Callable, Mapping

import torch

from weir import messages
from weir.training import copying
from weir.training.errors import UserError

# Smaller tensors are reported together with the next, because each report wakes the worker.
_MIN_REPORTED_VALUES = 1 << 14


class EarlyGradients:
    """Writes each parameter's gradient as soon as autograd has accumulated it, and reports that in an interim response."""

    def __init__(self, parameters: Mapping[str, torch.nn.Parameter], respond: Callable[[messages.GradientResponse], None]) -> None:
        self.written: set[int] = set()  # the positions of the parameters whose gradient is in the result
        self._parameters = list(parameters.items())
        self._respond = respond
        self._hooks_are_final: bool | None = None  # unknown until one step has been observed
        self._destinations: list[torch.Tensor] | None = None
        self._seen: dict[int, tuple[torch.Tensor, int]] = {}  # each gradient and its version when its hook first ran
        self._unreported: list[int] = []
        self._loss: float | None = None  # set during a backward pass with hooks

    def begin(self, destinations: list[torch.Tensor] | None) -> None:
        """Set where the next backward pass writes the gradients, or None if it does not."""
        self.written.clear()
        self._destinations = None if self._hooks_are_final is False else destinations

    def backward(self, loss: torch.Tensor) -> None:
        """Run the backward pass."""
        # The worker explains a loss that is not finite better than a server could.
        if self._destinations is None or not math.isfinite(value := loss.item()):
            loss.backward()
            return
        if self._hooks_are_final is None:
            for index, (_, parameter) in enumerate(self._parameters):
                if parameter.requires_grad:
                    parameter.register_post_accumulate_grad_hook(functools.partial(self._accumulated, index))
        self._loss = value
        try:
            loss.backward()
            self._check(self._destinations)
        finally:
            self._loss = self._destinations = None
            self._seen.clear()
            self._unreported.clear()

    def _accumulated(self, index: int, parameter: torch.Tensor) -> None:
        gradient = parameter.grad
        if self._loss is None or self._destinations is None or gradient is None or index in self._seen:
            return
        self._seen[index] = gradient, gradient._version
        if gradient.is_cuda:
            torch.cuda.synchronize()  # The copy would wait for the computation too.
        with copying.stopwatch:
            self._destinations[index].copy_(gradient)
        if not self._hooks_are_final:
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
            # the observed step, because in later steps the worker may change them.
            if unchanged and (self._hooks_are_final or _same_bits(gradient, destinations[index])):
                continue
            if self._hooks_are_final:
                raise UserError(
                    f"the gradient of {name} changed after it was sent, although it did not in earlier steps; "
                    f"pass use_reentrant=False to torch.utils.checkpoint, and do not modify .grad in hooks"
                )
            print(
                f"weir: the gradient of {name} changes after its hook, so transfers do not overlap with the backward pass", file=sys.stderr
            )
            self._hooks_are_final = False
            return
        self._hooks_are_final = True


def _same_bits(gradient: torch.Tensor, copy: torch.Tensor) -> bool:
    """Report whether a gradient equals its float32 copy, in which NaN equals NaN."""
    return bool(torch.equal(gradient.to(copy).view(torch.int32), copy.view(torch.int32)))
