"""Measure a module that may not fit in memory, and return the memory that building and checking it has used."""

from __future__ import annotations

import contextlib
import ctypes
import gc
import math
import mmap
import os
import weakref
from collections.abc import Callable, Iterable, Iterator

import torch

from weir._task import messages
from weir.training.values import Values


class TooLargeError(Exception):
    """A module's parameters exceed the limit of `build_within`."""

    def __init__(self, size: messages.Size) -> None:
        super().__init__()
        self.size = size


def size_of(parameters: Iterable[torch.nn.Parameter]) -> messages.Size:
    """Return the bytes of the trained parameters as float32, of the largest of them, and of the frozen ones."""
    sized = [parameter for parameter in parameters if not torch.nn.parameter.is_lazy(parameter)]
    trained = [4 * parameter.numel() for parameter in sized if parameter.requires_grad]
    frozen = [parameter.numel() * parameter.element_size() for parameter in sized if not parameter.requires_grad]
    return {"trained": sum(trained), "largest": max(trained, default=0), "frozen": sum(frozen)}


def placeholder(tensor: torch.Tensor, device: torch.device | None) -> torch.Tensor:
    """Return a tensor of the same shape that takes no memory, and spoils any result that depends on it."""
    return torch.full((), math.nan if tensor.is_floating_point() else 0, dtype=tensor.dtype, device=device).expand(tensor.shape)


class Budget(contextlib.ExitStack):
    """A context in which parameters lose their values as they are registered, once they have taken `limit` bytes.

    Building under `torch.device("meta")` would not do: `from_pretrained` rejects it, and buffers would have no values either.
    """

    def __init__(self, limit: int) -> None:
        super().__init__()
        self.limit, self.total = limit, 0
        self.shapes: dict[tuple[int, str], torch.nn.Parameter] = {}  # all parameters, on the meta device
        self._allocated: set[int] = set()  # addresses, so that tied parameters count once
        self._loading = weakref.WeakKeyDictionary[torch.nn.Module, set[str]]()  # parameters that were created on the meta device
        self.enter_context(torch.nn.modules.module.register_module_parameter_registration_hook(self._register))  # type: ignore[arg-type]

    def is_exceeded(self) -> bool:
        """Report whether some parameters have no values."""
        return self.total > self.limit

    def _register(self, owner: torch.nn.Module, name: str, parameter: torch.nn.Parameter) -> torch.nn.Parameter | None:
        if type(parameter) is not torch.nn.Parameter or parameter.layout is not torch.strided:
            return None
        if parameter.is_meta:
            self._loading.setdefault(owner, set()).add(name)
        self.shapes[id(owner), name] = torch.nn.Parameter(parameter.detach().to("meta"), parameter.requires_grad)
        if parameter.is_meta or 0 in parameter.stride() or (not self.is_exceeded() and parameter.data_ptr() in self._allocated):
            return None
        self._allocated.add(parameter.data_ptr())
        self.total += parameter.nbytes
        if not self.is_exceeded():
            return None
        trim_heap()  # The values of earlier parameters may have left holes that are too small to reuse.
        empty = self.shapes[id(owner), name]
        if name in self._loading.get(
            owner, ()
        ):  # A library that loads values rejects the meta device, but does not initialize them in place.
            empty = torch.nn.Parameter(placeholder(parameter, parameter.device), parameter.requires_grad)
        vars(empty).update(vars(parameter))
        return empty


@contextlib.contextmanager
def loading_in_turn() -> Iterator[None]:
    """Make `from_pretrained` load one tensor at a time. Its threads would otherwise convert the whole model in advance."""
    variable = "HF_DEACTIVATE_ASYNC_LOAD"
    was_set = variable in os.environ
    os.environ.setdefault(variable, "1")
    try:
        yield
    finally:
        if not was_set:
            os.environ.pop(variable, None)


def build_within(limit: int, build: Callable[[], torch.nn.Module]) -> torch.nn.Module:
    """Build a module, or raise TooLargeError with its size if its parameters take more than `limit` bytes. 0 means no limit."""
    if not limit:
        return build()
    budget = Budget(limit)
    try:
        with budget:
            module = build()
    except Exception:
        if not budget.is_exceeded():
            raise
        raise TooLargeError(size_of(budget.shapes.values())) from None  # The constructor needs the values, or will fail again.
    if budget.is_exceeded():
        raise TooLargeError(size_of(module.parameters()))
    return module


def release(values: Values, vector: torch.Tensor | None) -> None:
    """Replace the module's own copy of its parameters with a vector or with zeros, and return free memory to the system."""
    if vector is None and (size := sum(tensor.numel() for tensor in values.all().values())):
        zeros = mmap.mmap(-1, 4 * size, mmap.MAP_PRIVATE)  # Its pages take no memory until they are written.
        vector = torch.frombuffer(zeros, dtype=torch.float32)
    if vector is not None:
        values.load(vector)
    gc.collect()
    trim_heap()


def trim_heap() -> None:
    """Return the free pages of the C heap to the system."""
    with contextlib.suppress(AttributeError):  # Only glibc has the function, and needs it.
        ctypes.CDLL(None).malloc_trim(0)
