"""Detect gradient handling that makes a script's result differ from an uninterrupted DistributedDataParallel run."""

from __future__ import annotations

import functools
import math
from collections.abc import Iterable

import torch
from torch.utils.hooks import RemovableHandle

_FIRST_STEPS, _INTERVAL = 4, 16  # ChangeDetector measures the first steps, and then one step per interval.
_TOLERANCE = 1e-4  # in log2 of the ratio of the gradient norms


class CarryDetector:
    """Detects that the step after a restart uses the gradients of the step before it, which are not stored.

    The restored gradients are set to -0.0. That does not affect a sum, and zeroing replaces it with +0.0.
    """

    def __init__(self, parameters: Iterable[torch.Tensor]) -> None:
        self._unchecked = {p: p.grad.fill_(-0.0) for p in parameters if p.grad is not None and p.is_floating_point()}
        self._hooks = [p.register_hook(functools.partial(self._check, p)) for p in self._unchecked if p.requires_grad]
        self._versions = {p: gradient._version for p, gradient in self._unchecked.items()}
        self._found = False
        self.is_certain = False  # False if the script has written to the gradients, because a multiplication by 0 also keeps the sign.

    def _check(self, parameter: torch.Tensor, _: torch.Tensor | None = None) -> None:
        """Check a gradient before backward accumulates into it."""
        restored = self._unchecked.pop(parameter, None)
        if restored is None or restored is not parameter.grad or not restored.numel():
            return
        if (restored.signbit() & (restored == 0)).all():
            self._found = True
            self.is_certain |= restored._version == self._versions[parameter]

    def finish(self) -> bool:
        """Stop observing, and report whether a restored gradient was used."""
        for hook in self._hooks:
            hook.remove()
        for parameter in list(self._unchecked):
            self._check(parameter)
        return self._found


class ChangeDetector:
    """Detects that gradients change between backward and step, as in clipping, by comparing their norms.

    A constant factor has the same effect on the mean gradient, so it is allowed. So is a power of two, which GradScaler applies.
    """

    def __init__(self, parameters: Iterable[torch.Tensor]) -> None:
        self._parameters = list(parameters)
        self._hooks: list[RemovableHandle] = []
        self._after_backward: dict[torch.Tensor, tuple[torch.Tensor, int, float]] = {}  # the gradient, its _version and its norm
        self._factor: float | None = None  # log2 of the norm ratio in the first measured step
        self._written = False  # whether the script writes to gradients; if so, every step is measured
        self._steps = 0

    def start(self) -> None:
        """Observe the next step, if it is due."""
        self.stop()
        if self._written or self._steps < _FIRST_STEPS or self._steps % _INTERVAL == 0:
            self._hooks = [p.register_post_accumulate_grad_hook(self._record) for p in self._parameters if p.requires_grad]
        self._steps += 1

    def stop(self) -> None:
        """Remove the hooks."""
        while self._hooks:
            self._hooks.pop().remove()
        self._after_backward.clear()

    def _record(self, parameter: torch.Tensor) -> None:
        if (gradient := parameter.grad) is not None:
            self._after_backward[parameter] = gradient, gradient._version, _norm(gradient)

    def check(self) -> bool:
        """Report whether the gradients of this step changed by more than the constant factor."""
        before, after = [], []
        for parameter, (gradient, version, norm) in self._after_backward.items():
            if parameter.grad is not None:
                before.append(norm)
                after.append(_norm(parameter.grad))
                self._written |= parameter.grad is not gradient or gradient._version != version or after[-1] != norm
        old, new = math.hypot(*before), math.hypot(*after)
        if not (0 < old < math.inf and 0 < new < math.inf):
            return False
        factor = math.log2(new / old)
        if self._factor is None:
            self._factor = factor
        return abs(math.remainder(factor - self._factor, 1)) > _TOLERANCE


def _norm(gradient: torch.Tensor) -> float:
    values = gradient.detach().to_dense()
    return float(torch.linalg.vector_norm(values if values.element_size() >= 4 else values.float()))
