"""What the audit does not compare. Each entry is a blind spot, which docs/reference/scripts.md must list."""

from __future__ import annotations

import concurrent.futures
import types
import weakref
from typing import Any

import torch

from weir._shared import usercode
from weir.reproducible.introspection import (
    assigned_attributes,
    class_for_attribute,
    container_of,
    derives_from,
    is_added_by_script,
    mentioned_names,
    name_of,
    per_class,
)

# These send data elsewhere, synchronize threads, or cache what can be computed again.
_CHANNELS = (
    *("tqdm.", "rich.", "logging.", "loguru.", "matplotlib.", "psutil.", "torch.profiler.", "torch.cuda.streams."),
    *("tensorboard.", "tensorboardX.", "torch.utils.tensorboard.", "wandb.", "mlflow.", "comet_ml.", "neptune.", "clearml.", "aim."),
    *("swanlab.", "trackio.", "boto3.", "botocore.", "fsspec.", "httpx.", "requests.", "urllib3.", "socket.", "os._Environ"),
    *("_thread.lock", "_thread.RLock", "threading.Condition", "threading.Thread", "concurrent.futures._base.Executor"),
    *("multiprocessing.pool.", "multiprocessing.process.", "multiprocessing.synchronize.", "weakref.", "_weakrefset."),
    *("functools._lru_cache_wrapper", "torch._dynamo.", "torch._functorch.", "torch._inductor.", "torch._ops.", "torch.fx."),
    *("torch.utils.hooks.", "torch.distributed.device_mesh.", "weir."),
)
# The attributes of these classes are left to the drivers, whose tests audit them against a reviewed list.
FRAMEWORKS: tuple[str, ...] = (
    *("accelerate.", "datasets.", "lightning.", "lightning_fabric.", "pytorch_lightning.", "transformers.", "trl."),
    *("torch._dynamo.", "torch.distributed.", "torch.jit.", "torch.nn.parallel.", "torchdata."),
)
_BOOKKEEPING: dict[str, type] = {
    "_done_callbacks": concurrent.futures.Future,
    "_iterator": torch.utils.data.DataLoader,  # loaders.persistent checks its workers.
    "step": torch.optim.Optimizer,  # A scheduler wraps the method to check the order of calls.
}
_ALWAYS_AUDITED = frozenset({"_buffers", "_hparams", "_modules", "_parameters", "batch_size", "step"})
_TRAINING_CLASSES = (
    *("torch.nn.modules.", "torch.optim.", "torch.amp.grad_scaler.", "torch.cuda.amp.grad_scaler."),
    *("torch.utils.data.dataset.", "torch.utils.data.sampler."),
)


@per_class
def is_ignored_class(kind: type) -> bool:
    if issubclass(kind, (types.ModuleType, types.CodeType, types.FrameType, types.TracebackType, property, *weakref.ProxyTypes)):
        return True
    return derives_from(kind, _CHANNELS) and not issubclass(kind, torch.nn.Module)


@per_class
def is_frameworks_attribute(kind: type, name: str) -> bool:
    """Report whether an attribute belongs to a framework, and not to a subclass or to the script."""
    kind = class_for_attribute(kind, name)
    if issubclass(kind, _BOOKKEEPING.get(name, ())):
        return True
    if name in _ALWAYS_AUDITED or not derives_from(kind, FRAMEWORKS):
        return False
    bases = [base for base in kind.__mro__ if name_of(base).startswith((*FRAMEWORKS, "torch."))]
    if any(name in assigned_attributes(base) for base in kind.__mro__ if base not in bases):
        return False
    if name.startswith("_"):
        return not is_added_by_script(kind, name)
    return not issubclass(kind, torch.nn.Module) and any(name in mentioned_names(base) for base in bases)


def is_frameworks_code(code: Any) -> bool:
    """Report whether a function or a class belongs to a framework, to PyTorch or to Weir."""
    module = code.__globals__.get("__name__") if type(code) is types.FunctionType else code.__module__
    return f"{module}.".startswith((*FRAMEWORKS, "torch.", "weir."))


def is_audited_anywhere(value: Any) -> bool:
    """Report whether an object is audited even if only a framework refers to it."""
    kind = type(value)
    if kind is types.FunctionType:
        return usercode.is_users_namespace(value.__globals__)
    if usercode.is_users(kind.__module__):
        return True
    return derives_from(kind, _TRAINING_CLASSES + FRAMEWORKS) and not container_of(kind)  # The script may have added attributes.
