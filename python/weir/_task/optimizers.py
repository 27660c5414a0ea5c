"""The parameter servers' optimizers, for scripts that train locally. Formulas and names match those of workflows."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

Values = NDArray[np.float32]

# Each optimizer's hyperparameters other than the learning rate, with their defaults.
SETTINGS: dict[str, dict[str, float]] = {
    "sgd": {},
    "momentum": {"momentum": 0.9},
    "adagrad": {"epsilon": 1e-10},
    "adam": {"beta1": 0.9, "beta2": 0.999, "epsilon": 1e-8},
    "ftrl": {"beta": 1.0},
}
REPLACE = "replace"  # a pseudo-optimizer that overwrites each value with the summed gradient
NOT_PUSHED = np.float32(-0.0)  # With REPLACE, this gradient leaves a value unchanged. A sum is -0 only if all of its terms are.
MIN_FTRL_RATE = np.float32(1e-20)  # FTRL divides by the rate.
COMMON = ("l1", "l2", "weight_decay")
# The torch.optim optimizers that the servers implement, with the number of state values per parameter.
TORCH_SLOTS = {
    "torch_sgd": 0, "torch_momentum": 1, "torch_adagrad": 1, "torch_adam": 2, "torch_amsgrad": 3,
    "torch_rmsprop": 1, "torch_rmsprop_full": 3,
}  # fmt: skip


def check(name: str, rate: float, settings: Mapping[str, Any]) -> dict[str, Any]:
    """Validate an optimizer before training starts, and return its workflow settings."""
    if name not in SETTINGS:
        raise ValueError(f"unknown optimizer {name!r} (available: {', '.join(SETTINGS)})")
    for setting in settings:
        if setting not in SETTINGS[name] and setting not in COMMON and setting != "schedule":
            accepted = ", ".join([*SETTINGS[name], *COMMON, "schedule"])
            raise TypeError(f"optimizer {name}: unknown setting {setting!r} (available: learning_rate, {accepted})")
    if not rate > 0:
        raise ValueError(f"the learning rate must be greater than 0, got {rate}")
    return {"name": name, "rate": float(rate)} | dict(settings)


class Optimizer:
    """Applies gradients to parameters in place."""

    def __init__(self, spec: Mapping[str, Any], steps: int) -> None:
        self.name: str = spec["name"]
        self.rate: float = spec["rate"]
        self.schedule: Mapping[str, Any] = spec.get("schedule") or {}
        self.steps = steps
        self.settings: dict[str, float] = (
            dict.fromkeys(COMMON, 0.0) | SETTINGS.get(self.name, {}) | {k: v for k, v in spec.items() if k != "schedule"}
        )
        self.state: list[Values] = []
        self.count = 0  # updates applied so far

    def update(self, step: int, w: Values, g: Values, group: Mapping[str, Any] | None = None) -> None:
        """Apply training step `step`, counted from 1. `group` has the hyperparameters that a script set for this step."""
        s = self.settings
        self.count += 1
        if group is not None and self.name in TORCH_SLOTS:
            self.state = self.state or [np.zeros_like(w) for _ in range(TORCH_SLOTS[self.name])]
            self._torch(group, w, g)
            return
        if self.name == REPLACE:
            np.copyto(w, g, where=(g != 0) | ~np.signbit(g))
            return
        if not self.state:
            self.state = [np.zeros_like(w), np.zeros_like(w)]
        a, b = self.state
        rate = np.float32((group["rate"] if group else self.rate) * self._rate_multiplier(step))
        if self.name == "ftrl":
            w *= np.float32(1 - rate * s["weight_decay"])
            self._ftrl(rate, w, g)
            return
        g = g + np.float32(s["l2"]) * w
        w *= np.float32(1 - rate * s["weight_decay"])
        effective_rate: Any = rate  # the per-parameter learning rate, which scales the L1 penalty
        match self.name:
            case "sgd":
                w -= rate * g
            case "momentum":
                a *= np.float32(s["momentum"])
                a += g
                w -= rate * a
                effective_rate = rate / np.float32(1 - s["momentum"])
            case "adagrad":
                a += g * g
                effective_rate = rate / (np.sqrt(a) + np.float32(s["epsilon"]))
                w -= effective_rate * g
            case "adam":
                a += np.float32(1 - s["beta1"]) * (g - a)
                b += np.float32(1 - s["beta2"]) * (g * g - b)
                effective_rate = rate / (np.sqrt(b / np.float32(1 - s["beta2"] ** self.count)) + np.float32(s["epsilon"]))
                w -= effective_rate * (a / np.float32(1 - s["beta1"] ** self.count))
        if s["l1"]:
            w[:] = np.sign(w) * np.maximum(np.abs(w) - np.float32(s["l1"]) * effective_rate, 0)

    def _torch(self, h: Mapping[str, Any], w: Values, g: Values) -> None:
        """Mirror Group.update in training/optim/torch.go."""
        state, count, rate = self.state, self.count, h["rate"]
        g = -g if h["maximize"] else g
        if h["l2"]:
            g = g + h["l2"] * w
        if h["weight_decay"]:
            w *= 1 - rate * h["weight_decay"]
        match self.name:
            case "torch_momentum" if h["momentum"]:
                state[0] = g.copy() if count == 1 else h["momentum"] * state[0] + (1 - h["dampening"]) * g
                g = g + h["momentum"] * state[0] if h["nesterov"] else state[0]
            case "torch_adagrad":
                state[0] += g * g + (h["initial_sum"] if count == 1 else 0)
                g = g / (np.sqrt(state[0]) + h["epsilon"]) / (1 + (count - 1) * h["rate_decay"])
            case "torch_adam" | "torch_amsgrad":
                state[0] += (1 - h["beta1"]) * (g - state[0])
                state[1] += (1 - h["beta2"]) * (g * g - state[1])
                square = np.maximum(state[1], state[2], out=state[2]) if h["amsgrad"] and len(state) > 2 else state[1]
                g = state[0] / (1 - h["beta1"] ** count) / (np.sqrt(square / (1 - h["beta2"] ** count)) + h["epsilon"])
            case "torch_rmsprop" | "torch_rmsprop_full":
                state[0] += h["gain"] * (g * g - state[0])
                variance = state[0]
                if h["centered"] and len(state) > 2:
                    state[2] += h["gain"] * (g - state[2])
                    variance = np.maximum(variance - state[2] * state[2], 0)
                g = g / (np.sqrt(variance) + h["epsilon"])
                if h["momentum"] > 0 and len(state) > 2:
                    g = state[1] = h["momentum"] * state[1] + g
        w -= rate * g

    def _ftrl(self, rate: np.float32, w: Values, g: Values) -> None:
        """Mirror IncrementalFTRL in internal/kernel/ftrl.go."""
        z, n = self.state
        beta, l1, l2 = (np.float32(self.settings[name]) for name in ("beta", "l1", "l2"))
        n += g * g
        d = (beta + np.sqrt(n)) / max(rate, MIN_FTRL_RATE) + l2
        r = np.where(w != 0, -np.copysign(l1, w), np.clip(z, -l1, l1))
        z[:] = r + g - d * w
        w[:] = np.where(np.abs(z) > l1, w + (np.copysign(l1, z) - r - g) / d, 0)

    def _rate_multiplier(self, step: int) -> float:
        """Return the schedule's learning rate multiplier for a step."""
        warm_up = int(self.schedule.get("warm_up", 0))
        if step <= warm_up:
            return step / warm_up
        n = step - warm_up - 1
        match self.schedule.get("name", "constant"):
            case "step":
                return float(self.schedule.get("factor", 0.1)) ** (n // int(self.schedule["steps"]))
            case "cosine":
                steps = int(self.schedule.get("steps") or max(self.steps, warm_up + 1) - warm_up)
                return (1 + math.cos(math.pi * n / steps)) / 2 if n < steps else 0.0
            case "inverse_sqrt":
                return math.sqrt(max(warm_up, 1) / (max(warm_up, 1) + n))
        return 1.0
