"""Translate the parameter groups of torch.optim into the hyperparameters of the servers (optim.Group in Go)."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any

import torch

from weir._task.optimizers import check

Group = Mapping[str, Any]

SUPPORTED = ("SGD", "Adam", "AdamW", "Adagrad", "RMSprop")

# The numeric group keys with their names on the servers, and the boolean keys.
_NUMBERS = {
    "lr": "rate", "eps": "epsilon", "momentum": "momentum", "dampening": "dampening", "lr_decay": "rate_decay",
    "initial_accumulator_value": "initial_sum",
}  # fmt: skip
_SWITCHES = ("maximize", "nesterov", "amsgrad", "centered")


def kind_of(optimizer: torch.optim.Optimizer) -> str:
    """Return the class name of an optimizer that the servers support. Reject any other."""
    kind = type(optimizer).__name__
    if kind not in SUPPORTED:
        raise TypeError(
            f"{kind}: not supported by the parameter servers; use one of {', '.join(SUPPORTED)}, "
            "or run the script with DistributedDataParallel as a gang (see docs/guides/distributed-scripts.md)"
        )
    if any(group.get("differentiable") for group in optimizer.param_groups):
        raise TypeError(f"{kind}: differentiable=True is not supported, since the update runs on the parameter servers")
    return kind


def translate(kind: str, group: Group) -> dict[str, Any]:
    """Return the current hyperparameters of a group."""
    settings: dict[str, Any] = {name: float(group.get(key, 0)) for key, name in _NUMBERS.items()}
    decay, decoupled = float(group.get("weight_decay", 0)), group.get("decoupled_weight_decay", kind == "AdamW")
    settings["l2"], settings["weight_decay"] = (0.0, decay) if decoupled else (decay, 0.0)
    settings["beta1"], settings["beta2"] = map(float, group.get("betas", (0, 0)))
    settings["gain"] = 1 - float(group.get("alpha", 1))
    for name, value in settings.items():
        if not math.isfinite(value):
            raise FloatingPointError(f"optimizer: invalid value {value} for {name}; check the scheduler")
    return settings | {key: bool(group.get(key)) for key in _SWITCHES}


def algorithm(kind: str, groups: Sequence[Group]) -> str:
    """Return the server optimizer with the least state that supports the translated groups."""
    enabled = {key for group in groups for key in ("momentum", "amsgrad", "centered") if group[key]}
    match kind:
        case "SGD":
            return "torch_momentum" if "momentum" in enabled else "torch_sgd"
        case "RMSprop":
            return "torch_rmsprop_full" if "momentum" in enabled or "centered" in enabled else "torch_rmsprop"
        case "Adagrad":
            return "torch_adagrad"
    return "torch_amsgrad" if "amsgrad" in enabled else "torch_adam"


def constant(kind: str, groups: Sequence[Group]) -> dict[str, Any]:
    """Return the optimizer for a run of edition 1 or 2, whose servers do not accept per-step hyperparameters."""
    group = groups[0]
    unsupported = [key for key in ("dampening", "rate_decay", "initial_sum", *_SWITCHES) if group[key]]
    unsupported += ["RMSprop"] * (kind == "RMSprop") + ["several parameter groups"] * (len(groups) > 1)
    if unsupported:
        raise TypeError(f"optimizer: {unsupported[0]} requires Weir edition 3; upgrade the cluster and submit a new run")
    name = {"SGD": "momentum" if group["momentum"] else "sgd", "AdamW": "adam"}.get(kind, kind.lower())
    settings = {key: group[key] for key in ("momentum", "epsilon", "l2", "weight_decay") if group[key]}
    return check(name, group["rate"], settings | ({key: group[key] for key in ("beta1", "beta2")} if name == "adam" else {}))


def is_customized(optimizer: torch.optim.Optimizer) -> bool:
    """Report whether an optimizer overrides step or has step hooks, which the servers do not run."""
    original = getattr(torch.optim, type(optimizer).__name__)
    hooks = (getattr(optimizer, f"_optimizer_step_{when}_hooks", None) for when in ("pre", "post"))
    return _unwrapped(type(optimizer).step) is not _unwrapped(original.step) or any(hooks)


def _unwrapped(function: Any) -> Any:
    while hasattr(function, "__wrapped__"):
        function = function.__wrapped__
    return function


def has_state(optimizer: torch.optim.Optimizer) -> bool:
    """Report whether an optimizer's state differs from that of a new one. A new Adagrad already has its initial sums."""
    initial = {"sum": optimizer.defaults.get("initial_accumulator_value", 0)}
    entries = (entry for state in optimizer.state.values() if isinstance(state, Mapping) for entry in state.items())
    return any(
        (torch.is_tensor(value) and bool((value != initial.get(key, 0)).any())) or (key == "step" and value > 0) for key, value in entries
    )


def named(parameters: Any) -> dict[str, torch.Tensor]:
    """Return the parameters sorted by name. Unnamed parameters are numbered."""
    if hasattr(parameters, "named_parameters"):
        parameters = parameters.named_parameters()
    listed = list(parameters)
    if listed and isinstance(listed[0], Mapping):
        raise TypeError("parameter groups require a torch.optim optimizer, as in DistributedOptimizer(torch.optim.AdamW(groups))")
    width = len(str(len(listed)))
    by_name: dict[str, torch.Tensor] = dict(
        item if isinstance(item, tuple) else (f"parameter{i:0{width}d}", item) for i, item in enumerate(listed)
    )
    return dict(sorted(by_name.items()))
