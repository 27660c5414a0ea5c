"""What the audit does not compare. Each entry is a blind spot, which docs/reference/scripts.md must list."""

from __future__ import annotations

import concurrent.futures
import sys
import types
import weakref
from typing import Any

import torch

from weir._shared import usercode
from weir.reproducible.introspection import (
    assigned_attributes,
    attributes,
    class_for_attribute,
    container_of,
    derives_from,
    is_added_by_script,
    mentioned_names,
    module_of,
    name_of,
    native_base,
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
# The objects written in C and the global variables of these packages are taken to hold only constants, caches, and state that
# the audit reads in another way.
_STATELESS_PACKAGES = frozenset(
    {"PIL", "h5py", "lmdb", "numpy", "pandas", "pyarrow", "scipy", "tiktoken", "tokenizers", "torch", "torchaudio", "torchvision"}
    | {"_regex", "_tiktoken", "bitsandbytes", "diffusers", "einops", "huggingface_hub", "hydra", "jinja2", "llvmlite", "numba"}
    | {"omegaconf", "peft", "pydantic", "pydantic_core", "regex", "safetensors", "sentence_transformers", "sentencepiece"}
    | {"sklearn", "sympy", "timm", "torchao", "torchmetrics", "triton", "typing_extensions", "xxhash", "yaml"}
    | {prefix.partition(".")[0] for prefix in _CHANNELS + FRAMEWORKS}
    | sys.stdlib_module_names
)
# The exceptions, and the classes of extensions that claim to be built in.
_STATEFUL_CLASSES = (
    *("_blake2.", "_bz2.", "_ctypes.", "_hashlib.", "_lzma.", "_md5.", "_queue.", "_random.", "_sha", "mmap.", "zlib."),
    "numpy.random.bit_generator.BitGenerator",
)
_STATELESS_CLASSES = ("builtins.CoreBPE", "builtins.safe_open", "_cython_", "pybind11_builtins.pybind11_detail")
# Another process holds their state. The workers of a DataLoader are not reached, because loaders.history examines them.
_REMOTE = (
    *("multiprocessing.process.BaseProcess", "multiprocessing.connection._ConnectionBase", "multiprocessing.managers.BaseProxy"),
    *("multiprocessing.pool.Pool", "concurrent.futures.process.ProcessPoolExecutor", "subprocess.Popen", "socket.socket"),
    *("ray.actor.ActorHandle", "zmq.sugar.socket.Socket"),
)
_HEAP_TYPE = 1 << 9  # a flag of a class


def is_stateless_package(package: str) -> bool:
    return package in _STATELESS_PACKAGES


@per_class
def is_stateless(kind: type) -> bool:
    """Report whether the part of a class that is written in C is known not to affect training."""
    if derives_from(kind, _STATEFUL_CLASSES + _STATELESS_CLASSES):
        return derives_from(kind, _STATELESS_CLASSES)
    base = native_base(kind)
    if module_of(base) == "pybind11_builtins":
        base = kind.__mro__[kind.__mro__.index(base) - 1]
    if module_of(base) == "builtins":
        return not base.__flags__ & _HEAP_TYPE
    return is_stateless_package(module_of(base).partition(".")[0])


def is_remote(value: Any) -> bool:
    """Report whether an object stands for another process that is running, or for an open connection to one."""
    if not derives_from(type(value), _REMOTE) or derives_from(type(value), ("multiprocessing.pool.ThreadPool",)):
        return False
    fields = attributes(value)
    if derives_from(type(value), ("multiprocessing.process.",)):
        return fields.get("_popen") is not None and fields["_popen"].returncode is None
    has_ended = fields.get("returncode") is not None or fields.get("_closed") or fields.get("_shutdown_thread")
    return not has_ended and fields.get("_handle", 0) is not None and fields.get("_state", "RUN") == "RUN"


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
    module = code.__globals__.get("__name__") if type(code) is types.FunctionType else module_of(code)
    return f"{module}.".startswith((*FRAMEWORKS, "torch.", "weir."))


def is_audited_anywhere(value: Any) -> bool:
    """Report whether an object is audited even if only a framework refers to it."""
    kind = type(value)
    if kind is types.FunctionType:
        return usercode.is_users_namespace(value.__globals__)
    if usercode.is_users(module_of(kind)):
        return True
    return derives_from(kind, _TRAINING_CLASSES + FRAMEWORKS) and not container_of(kind)  # The script may have added attributes.
