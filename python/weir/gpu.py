"""The device that a worker assigns to a training process."""

from __future__ import annotations

import functools
import os
import re
import warnings
from collections.abc import Iterable
from typing import Any

import torch

_VARIABLE = "WEIR_DEVICE"
_WARNING = r".*(not have a deterministic implementation|non-deterministic algorithm)"

nondeterministic = False
"""Whether PyTorch has reported an operation for which it has no deterministic algorithm."""


def device() -> torch.device:
    """Return the device of this replica, and configure it for deterministic results. Call this before building the model.

    Example:
        net = Net().to(weir.device())

    Returns:
        The replica's GPU in a `replicate` step that sets `resources.gpus`, and otherwise the CPU.

    Raises:
        RuntimeError: The step has a GPU, but PyTorch cannot use it.
    """
    return select(str(assigned() or "cpu"))


def assigned() -> torch.device | None:
    """Return the device that the worker assigned to this script, if any, without configuring it."""
    name = os.environ.get(_VARIABLE, "")
    if name and (reason := problem(name)):
        raise RuntimeError(reason)
    return torch.device(name) if name else None


def problem(name: str) -> str:
    """Return why PyTorch cannot use a device, or "". It does not initialize CUDA."""
    wanted = torch.device(name)
    if wanted.type != "cuda":
        return ""
    if not torch.backends.cuda.is_built():
        reason = f"PyTorch {torch.__version__} was built without CUDA; install a build with CUDA"
    elif (count := torch.cuda.device_count()) <= (wanted.index or 0):
        reason = f"PyTorch finds {count} usable GPUs; check the driver with nvidia-smi"
    else:
        return ""
    return f"resources.gpus: cannot compute on {name}: {reason}, or remove 'gpus' to train on the CPU"


@functools.cache
def select(name: str) -> torch.device:
    """Make a device the current one, and turn off the optimizations that make its results vary."""
    selected = torch.device(name)
    if selected.type == "cuda":
        configure()
        torch.cuda.set_device(selected)
    return selected


def configure() -> None:
    """Apply PyTorch's settings for reproducible results on CUDA. They must precede the first operation."""
    os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")
    torch.backends.cudnn.benchmark = False
    torch.backends.cudnn.deterministic = True
    torch.backends.cudnn.allow_tf32 = False
    torch.backends.cuda.matmul.allow_tf32 = False
    torch.backends.cuda.enable_cudnn_sdp(False)  # It has no deterministic algorithm, but only the strict mode excludes it.
    if not torch.are_deterministic_algorithms_enabled():
        # The strict mode would stop a script at an operation that has no deterministic algorithm.
        torch.use_deterministic_algorithms(True, warn_only=True)
        _watch_warnings()
        _make_attention_strict()


def _watch_warnings() -> None:
    show = warnings.showwarning

    def watch(message: Warning | str, *arguments: Any, **keywords: Any) -> None:
        global nondeterministic  # noqa: PLW0603
        nondeterministic |= bool(re.match(_WARNING, str(message)))
        show(message, *arguments, **keywords)

    warnings.filterwarnings("default", _WARNING)
    warnings.showwarning = watch


def _make_attention_strict() -> None:
    """Run the backward pass of fused attention in strict mode, the only one in which it uses its deterministic algorithm."""
    backward = torch.autograd.backward

    def set_mode(*_: Any, warn_only: bool) -> None:
        torch._C._set_deterministic_algorithms(True, warn_only=warn_only)

    @functools.wraps(backward)
    def strict_backward(tensors: Any, *arguments: Any, **keywords: Any) -> None:
        if torch.is_deterministic_algorithms_warn_only_enabled():  # The script may have chosen another mode.
            for node in _nodes(tensors if isinstance(tensors, (list, tuple)) else [tensors]):
                if node.name().startswith(("ScaledDotProductFlash", "ScaledDotProductEfficient")):
                    node.register_prehook(functools.partial(set_mode, warn_only=False))
                    node.register_hook(functools.partial(set_mode, warn_only=True))
        backward(tensors, *arguments, **keywords)

    torch.autograd.backward = strict_backward


def _nodes(tensors: Iterable[torch.Tensor]) -> set[torch.autograd.graph.Node]:
    """Return the nodes of the autograd graph that leads to some tensors."""
    nodes, pending = set(), [getattr(tensor, "grad_fn", None) for tensor in tensors]
    while pending:
        if (node := pending.pop()) is not None and node not in nodes:
            nodes.add(node)
            pending += (following for following, _ in node.next_functions)
    return nodes


def numerics(on: torch.device) -> str:
    """Return the part of the numerics class that a GPU adds, or "" for another device."""
    if on.type != "cuda":
        return ""
    return f"gpu {torch.cuda.get_device_name(on)} cuda {torch.version.cuda} cudnn {torch.backends.cudnn.version()}"
