"""The device that a worker assigns to a training process."""

from __future__ import annotations

import functools
import os
import re
import sys
import warnings
from collections.abc import Iterable
from typing import Any

import torch

_VARIABLE = "WEIR_DEVICE"
_WARNING = r".*(not have a deterministic implementation|non-deterministic algorithm)"

is_configured = False
"""Whether `configure` has run. Settings that a script changes after that are its own choice."""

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
    return select(str(assigned() or "cpu"), keeps_tf32=True)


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
        reason = f"PyTorch finds too few usable GPUs ({count}); check the driver with nvidia-smi"
    else:
        return ""
    return f"resources.gpus: cannot compute on {name}: {reason}, or remove 'gpus' to train on the CPU"


@functools.cache
def select(name: str, *, keeps_tf32: bool = False) -> torch.device:
    """Make a device the current one, and turn off the optimizations that make its results vary."""
    selected = torch.device(name)
    if selected.type == "cuda":
        configure(keeps_tf32=keeps_tf32)
        torch.cuda.set_device(selected)
    return selected


def configure(*, keeps_tf32: bool = False) -> None:
    """Apply PyTorch's settings for reproducible results on CUDA. They must precede the first operation."""
    global is_configured  # noqa: PLW0603
    is_configured = True
    # cuDNN uses TF32 by default, so only the setting for matrix products shows that the user wants it.
    if not (keeps_tf32 and "matmul" in _tf32_operations()):
        torch.backends.cudnn.allow_tf32 = False
        torch.backends.cuda.matmul.allow_tf32 = False
    make_deterministic()


def make_deterministic() -> None:
    """Select deterministic algorithms on CUDA wherever PyTorch has them, without changing their precision."""
    os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")
    torch.backends.cudnn.benchmark = False
    torch.backends.cudnn.deterministic = True
    _make_compiler_deterministic()
    torch.backends.cuda.enable_cudnn_sdp(False)  # It has no deterministic algorithm, but only the strict mode excludes it.
    if not torch.are_deterministic_algorithms_enabled():
        # The strict mode would stop a script at an operation that has no deterministic algorithm.
        torch._C._set_deterministic_algorithms(True, warn_only=True)  # The public function would import the compiler.
        watch_warnings()
        _make_attention_strict()


def _tf32_operations() -> list[str]:
    """Return the kinds of operation that may round their inputs to TF32."""
    backends: Any = torch.backends
    matmul, cudnn = backends.cuda.matmul, backends.cudnn
    if hasattr(cudnn, "conv"):  # From PyTorch 2.9, reading allow_tf32 raises an error if the user has set fp32_precision.
        settings = {"matmul": matmul, "conv": cudnn.conv, "rnn": cudnn.rnn}
        return [name for name, setting in settings.items() if setting.fp32_precision == "tf32"]
    return [name for name, setting in {"matmul": matmul, "conv": cudnn, "rnn": cudnn}.items() if setting.allow_tf32]


def _make_compiler_deterministic() -> None:
    """Keep Inductor from choosing kernels by timing them, without importing it, which takes seconds."""
    os.environ["TORCHINDUCTOR_DETERMINISTIC"] = "1"
    config: Any = sys.modules.get("torch._inductor.config")
    if hasattr(config, "deterministic"):
        config.deterministic = True


def watch_warnings() -> None:
    """Set `nondeterministic` at PyTorch's warning, which the script's filters can then neither hide nor turn into an error."""
    module: Any = warnings
    # Every function that changes the filters ends with this call.
    name = "_filters_mutated_lock_held" if hasattr(module, "_filters_mutated_lock_held") else "_filters_mutated"
    note_change = getattr(module, name)
    show = module._showwarnmsg  # Unlike showwarning, neither logging nor catch_warnings replaces it.
    warnings.filterwarnings("default", _WARNING)
    own = module.filters[0]

    def keep_first() -> None:
        module.filters[:] = [own, *(other for other in module.filters if other != own)]
        note_change()

    def watch(warning: warnings.WarningMessage) -> None:
        global nondeterministic  # noqa: PLW0603
        nondeterministic |= bool(re.match(_WARNING, str(warning.message)))
        show(warning)

    setattr(module, name, keep_first)
    module._showwarnmsg = watch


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


def numerics(on: torch.device, *, keeps_tf32: bool = False) -> str:
    """Return the part of the numerics class that a GPU adds, or "" for another device."""
    if on.type != "cuda":
        return ""
    name = f"gpu {torch.cuda.get_device_name(on)} cuda {torch.version.cuda} cudnn {torch.backends.cudnn.version()}"
    if keeps_tf32 and (operations := _tf32_operations()):
        name += f" tf32 {','.join(operations)}"
    return name


def usage() -> float:
    """Return the fraction of the assigned GPU's memory that all processes use when this one is at its peak, or 0 if that is unknown."""
    if not torch.cuda.is_initialized() or (own := assigned()) is None:
        return 0
    try:
        free, total = torch.cuda.mem_get_info(own)  # It includes the context, and the memory of other libraries.
        released = torch.cuda.max_memory_reserved(own) - torch.cuda.memory_reserved(own)
    except Exception:  # A custom allocator may have no statistics, which must not stop the job.
        return 0
    return (total - free + released) / total
