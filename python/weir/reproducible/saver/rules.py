"""What the saver may touch. The audit has its own rules, and must not import these."""

from __future__ import annotations

import argparse
import collections
import enum
import io
import os
import re
import sys
import threading
import types
import weakref
from pathlib import PurePath
from typing import Any

import torch
from torch.utils.data import DataLoader, Dataset, Sampler

from weir._shared import usercode
from weir._task import randomness
from weir.reproducible import credentials
from weir.reproducible.introspection import (
    assigned_attributes,
    attributes,
    class_for_attribute,
    container_of,
    derives_from,
    is_added_by_script,
    module_of,
    name_of,
    native_base,
    per_class,
)
from weir.reproducible.scopes import Scope

# These objects belong to one process, or hold credentials. The saver does not look into them.
_HANDLES = (
    *("_io.", "asyncio.", "concurrent.futures._base.Executor", "logging.", "mmap.", "multiprocessing.", "numpy.memmap", "os._Environ"),
    *("socket.", "sqlite3.", "ssl.", "subprocess.Popen", "tempfile.", "threading.Thread", "weakref.", "_weakrefset."),
    *("aim.", "clearml.", "comet_ml.", "loguru.", "mlflow.", "neptune.", "rich.", "swanlab.", "tqdm.", "trackio.", "wandb."),
    *("tensorboard.", "tensorboardX.", "torch.utils.tensorboard.", "matplotlib.", "psutil."),
    *("azure.", "boto3.", "botocore.", "fsspec.", "google.auth.", "google.cloud.", "grpc.", "http.", "httpx.", "huggingface_hub.hf_api."),
    *("openai.", "requests.", "urllib3.", "weir."),
    *("torch._dynamo.", "torch._functorch.", "torch._inductor.", "torch._ops.", "torch.cuda.streams.", "torch.fx.", "torch.profiler."),
    "torch.utils.data.dataloader._BaseDataLoaderIter",
    "torch.utils.hooks.",
)
# These objects run the training. Their attributes are consistent only with their own running code, so only a driver sets them.
_MACHINERY = (
    *("accelerate.", "datasets.", "deepspeed.", "lightning.", "lightning_fabric.", "pytorch_lightning.", "torchdata.", "trl."),
    *("transformers.integrations.", "transformers.modeling_utils.", "transformers.trainer", "transformers.training_args."),
    *("torch._dynamo.", "torch.distributed._composable", "torch.distributed.algorithms.", "torch.distributed.fsdp.", "torch.jit."),
    *("torch.distributed.pipelining.", "torch.nn.parallel."),
)
_LOGGED_METRICS = ".logger_connector.result"  # Lightning keeps the values of self.log in the classes of this module.
# The attributes of machinery that are the script's state nevertheless.
_SCRIPT_ATTRIBUTES = {
    "Accelerator": {"step"},
    "ProjectConfiguration": {"iteration"},
    "HyperparametersMixin": {"_hparams"},
    "Module": {"_modules"},
}
_MODULE_INTERNALS = frozenset(vars(torch.nn.Module())) - {"training", "_modules"}
_OPTIMIZER_INTERNALS = frozenset({"state", "param_groups"})

_CONSTANTS = (type(None), int, float, complex, str, bytes, range, PurePath, enum.Enum, torch.Size, torch.dtype, torch.device)
_BUFFERS = ("array.array", "builtins.bytearray", "numpy.ndarray", "pandas.core.generic.NDFrame", "torch.Tensor")
_SEQUENCE_ITERATORS = ("builtins.iterator", "builtins.list_iterator", "builtins.range_iterator", "builtins.tuple_iterator")
_DESCRIPTOR_NAME = re.compile(r"(^|_)(fd|fileno|descriptor|handle)$")


class Form(enum.Enum):
    """How a value holds its state."""

    CONSTANT = enum.auto()  # It cannot change.
    BUFFER = enum.auto()  # in memory that can be overwritten, as in a tensor
    RANDOM = enum.auto()  # It is a random generator.
    OBJECT = enum.auto()  # in attributes and items
    CODE = enum.auto()  # in the closure of a function, or in the attributes of a class
    NATIVE = enum.auto()  # in fields that only C code can read
    HANDLE = enum.auto()  # outside the process's objects, or in a position that cannot be set


def form_of(value: object) -> Form:
    return _form_of_class(type(value))


@per_class
def _form_of_class(kind: type) -> Form:
    if issubclass(kind, _CONSTANTS) or derives_from(kind, ("numpy.generic",)):
        return Form.CONSTANT
    if issubclass(kind, (Scope, torch.nn.Module, torch.optim.Optimizer, types.CellType)):
        return Form.OBJECT
    if kind in (io.StringIO, io.BytesIO):
        return Form.BUFFER
    if derives_from(kind, _HANDLES) or issubclass(kind, (types.ModuleType, types.FrameType, *weakref.ProxyTypes)):
        return Form.HANDLE
    if derives_from(kind, _BUFFERS):
        return Form.BUFFER
    if randomness.is_generator_class(kind):
        return Form.RANDOM
    if issubclass(kind, (type, types.FunctionType)):
        return Form.CODE
    if native_base(kind) in (object, types.SimpleNamespace, collections.defaultdict, container_of(kind)):
        return Form.OBJECT
    return Form.HANDLE if hasattr(kind, "__next__") else Form.NATIVE


def is_machinery(value: object) -> bool:
    kind = type(value)
    return derives_from(kind, _MACHINERY) and not container_of(kind) and not module_of(kind).endswith(_LOGGED_METRICS)


@per_class
def may_set(kind: type, name: object) -> bool:
    """Report whether the saver restores an attribute of the instances of a class."""
    kind = class_for_attribute(kind, name)
    if issubclass(kind, torch.nn.Module) and name in _MODULE_INTERNALS:
        return False
    if issubclass(kind, torch.optim.Optimizer):
        return name not in _OPTIMIZER_INTERNALS
    if not derives_from(kind, _MACHINERY):
        return True
    if issubclass(kind, torch.nn.Module) and (not str(name).startswith("_") or is_added_by_script(kind, name)):
        return True
    if any(name in _SCRIPT_ATTRIBUTES.get(base.__name__, ()) for base in kind.__mro__):
        return True
    extensions = [base for base in kind.__mro__ if not name_of(base).startswith((*_MACHINERY, "torch.", "transformers."))]
    return any(name in assigned_attributes(base) for base in extensions)


def is_scripts(value: Any) -> bool:
    """Report whether an object is the script's state even if only machinery refers to it."""
    kind = type(value)
    if form_of(value) is Form.CODE:
        return usercode.is_users(module_of(value))
    if issubclass(kind, (torch.nn.Module, torch.optim.Optimizer, torch.optim.lr_scheduler.LRScheduler, Dataset, Sampler)):
        return True
    return is_machinery(value) or kind.__name__ == "GradScaler" or usercode.is_users(module_of(kind))


def has_independent_attributes(value: object) -> bool:
    """Report whether an object's attributes are restored one by one, like variables. Others are restored whole or not at all."""
    kinds = (Scope, type, types.SimpleNamespace, argparse.Namespace, torch.nn.Module, torch.optim.Optimizer, DataLoader)
    if issubclass(type(value), kinds) or is_machinery(value):
        return True
    is_trainer = any(issubclass(type(member), torch.optim.Optimizer) for member in attributes(value).values())
    return is_trainer and usercode.is_users(module_of(type(value)))


def is_shared_with_threads(value: Any) -> bool:
    """Report whether another thread may change an object during a save or a restore."""
    kind = type(value)
    if derives_from(kind, ("queue.Queue",)):
        return bool(value.maxsize or attributes(value.not_empty).get("_waiters"))
    return derives_from(kind, ("concurrent.futures._base.Future",)) and not value.done()


def is_disposable(value: Any) -> bool:
    """Report whether an object is complete without a handle, because that only shows progress or has ended."""
    kind = type(value)
    if issubclass(kind, threading.Thread):
        return not value.is_alive()
    return derives_from(kind, ("tqdm.",)) or (kind in (io.TextIOWrapper, io.BufferedWriter) and value.closed)


def is_exhausted(value: Any) -> bool:
    """Report whether a value is an iterator over a sequence, and has no position left to lose."""
    return name_of(type(value)) in _SEQUENCE_ITERATORS and value.__length_hint__() == 0


def standard_stream(value: object) -> str:
    """Return "stdout" or "stderr" if a value is that stream, which every start has, and otherwise ""."""
    return next((name for name in ("stdout", "stderr") if value is getattr(sys, name)), "")


def is_private_to_process(name: object, value: object) -> bool:
    """Report whether a named number or string is a file descriptor or a credential."""
    if type(value) is int and type(name) is str and _DESCRIPTOR_NAME.search(name):
        return os.path.lexists(f"/dev/fd/{value}")
    return credentials.is_named(name, value)
