"""Pickle values that refer to the objects of a restart, and keep handles and credentials out of the result.

Checkpoints name the public functions and classes of this module.
"""

from __future__ import annotations

import contextlib
import copyreg
import io
import pickle
import pkgutil
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import PurePath
from typing import Any, NamedTuple

import torch

from weir.reproducible import credentials, fingerprint
from weir.reproducible.introspection import module_of
from weir.reproducible.saver import buffers, rules
from weir.reproducible.saver.rules import Form

_MIN_EXTERNAL_BYTES = 64 << 10
_MAX_PATH_LENGTH = 4096
_MIN_ADDRESS = 1 << 32
_LOCKS = {type(threading.Lock()): threading.Lock, type(threading.RLock()): threading.RLock}


class Key(NamedTuple):
    """A node of the graph at the loop's entry or, if `is_new`, of the graph at the save."""

    is_new: bool
    number: int


class Unsavable(Exception):
    """A value cannot be saved."""


@dataclass
class Pickled:
    """A series of values that may share objects. The storage treats the tensors and paths in `external` and `blocks` specially."""

    data: bytes = b""
    references: list[set[Key] | None] = field(default_factory=list)  # for each value; None if it was left out
    external: list[Any] = field(default_factory=list)
    blocks: list[torch.Tensor] = field(default_factory=list)  # the memory of large arrays


class Context:
    """Decides which objects are referred to instead of copied. By default, none is."""

    max_objects = sys.maxsize  # per value

    def key_of(self, value: object) -> Key | None:
        return None

    def key_of_id(self, number: int) -> Key | None:
        """Return the key of the object whose id is a number, if there is one."""
        return None

    def base_of(self, buffer: Any) -> Any:
        """Return the tensor or array of which a buffer remains a view, or None."""
        return None

    def borrow(self, value: object) -> Key:
        """Refer to the object that a restart has in the place of one that cannot be copied."""
        raise Unsavable(type(value).__name__)

    def admit(self, buffer: Any) -> Any:
        """Return the buffer that is stored for another, or raise Unsavable."""
        return buffer


def dump(values: Sequence[object], context: Context) -> Pickled:
    """Pickle those values that can be saved."""
    omitted: set[int] = set()
    while True:
        file, num_omitted = io.BytesIO(), len(omitted)
        pickler = _Pickler(file, context)
        for index, value in enumerate(values):
            try:
                pickler.add(None if index in omitted else value)
            except Exception:  # A class may refuse with any exception.
                omitted.add(index)
        if len(omitted) == num_omitted:  # After a failure, later values may refer to data that was never written.
            result = pickler.result
            result.data = file.getvalue()
            result.references = [None if index in omitted else keys for index, keys in enumerate(result.references)]
            return result


def load(pickled: Pickled, resolve: Callable[[Key], object], rename: Callable[[Any], Any]) -> Iterator[Any]:
    """Yield the values, with None for those that were left out."""
    unpickler = _Unpickler(pickled, resolve, rename)
    return (unpickler.load() for _ in pickled.references)


class _Unpickler(pickle.Unpickler):
    def __init__(self, pickled: Pickled, resolve: Callable[[Key], object], rename: Callable[[Any], Any]) -> None:
        super().__init__(io.BytesIO(pickled.data), buffers=[block.numpy().data for block in pickled.blocks])
        self._external = pickled.external
        self._resolve = resolve
        self._rename = rename

    def persistent_load(self, reference: Any) -> object:
        if type(reference) is int:
            return self._rename(self._external[reference])
        is_new, number, is_id = reference
        value = self._resolve(Key(is_new, number))
        return id(value) if is_id else value


class _Pickler(pickle.Pickler):
    def __init__(self, file: io.BytesIO, context: Context) -> None:
        self.result = result = Pickled()
        super().__init__(file, 5, buffer_callback=lambda block: _keep_inline(block, result.blocks))
        self._context = context
        self._secrets = credentials.known_values()
        self._references: set[Key] = set()
        self._num_objects = 0

    def add(self, value: object) -> None:
        self._references, self._num_objects = set(), 0
        self.result.references.append(self._references)
        self.dump(value)

    def persistent_id(self, value: Any) -> object:
        kind = type(value)
        self._num_objects += 1
        if self._num_objects > self._context.max_objects:
            raise Unsavable("too many objects")
        if kind is float or kind is bool or value is None:
            return None
        if kind is int:  # A script may index its state by id(parameter).
            key = self._context.key_of_id(value) if value > _MIN_ADDRESS else None
            return self._refer(key, is_id=True) if key else None
        if key := self._context.key_of(value):
            return self._refer(key)
        if kind is str or kind is bytes or issubclass(kind, PurePath):
            return self._text(value)
        if kind is dict:
            self._check_names(value)
        elif kind is torch.Tensor and self._is_plain(value):
            return self._external(self._context.admit(value))
        elif kind is not list and kind is not tuple and not can_copy(value):
            return self._refer(self._context.borrow(value))
        return None

    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        if kind in _LOCKS:
            return _LOCKS[kind], ()
        if stream := rules.standard_stream(value):
            return pkgutil.resolve_name, (f"sys:{stream}",)
        if rules.is_exhausted(value):
            return iter, ((),)
        if rules.form_of(value) is not Form.BUFFER:
            return NotImplemented
        base = self._context.base_of(value)
        if kind is torch.Tensor and value.is_leaf and value.requires_grad:
            return leaf, (value.detach(),)
        if kind is torch.Tensor and base is not None:
            return tensor_view, (base, tuple(value.shape), value.stride(), value.storage_offset())
        if buffers.is_array(value) and base is not None:
            return array_view, (base, value.shape, value.dtype, value.ctypes.data - base.ctypes.data, value.strides)
        self._context.admit(value)
        return NotImplemented

    def _is_plain(self, tensor: torch.Tensor) -> bool:
        if tensor.layout != torch.strided or tensor.is_meta or tensor.is_nested or tensor.is_quantized:
            return False
        if not fingerprint.has_memory(tensor):
            raise Unsavable("a tensor whose memory was freed")
        return not (tensor.is_leaf and tensor.requires_grad) and self._context.base_of(tensor) is None

    def _text(self, value: str | bytes | PurePath) -> object:
        text = value.decode("latin-1") if isinstance(value, bytes) else str(value)
        for secret in self._secrets:
            if secret in text:
                return self._refer(self._context.borrow(value))
        may_be_path = not isinstance(value, bytes) and "/" in text and len(text) < _MAX_PATH_LENGTH
        return self._external(value) if may_be_path else None

    def _check_names(self, members: dict[object, object]) -> None:
        for name, member in members.items():
            if rules.is_private_to_process(name, member) and not self._context.key_of(member):
                raise Unsavable(str(name))

    def _refer(self, key: Key, *, is_id: bool = False) -> object:
        self._references.add(key)
        return *key, is_id

    def _external(self, value: object) -> int:
        self.result.external.append(value)
        return len(self.result.external) - 1


def _keep_inline(block: pickle.PickleBuffer, blocks: list[torch.Tensor]) -> bool:
    """Report whether an array's memory becomes part of the pickle. If not, append it to `blocks`."""
    memory = block.raw()
    if memory.readonly or memory.nbytes <= _MIN_EXTERNAL_BYTES:
        return True
    blocks.append(torch.frombuffer(memory, dtype=torch.uint8))
    return False


def can_copy(value: Any) -> bool:
    """Report whether an object itself can be pickled, whatever it refers to."""
    kind = type(value)
    match rules.form_of(value):
        case Form.CODE:
            return has_global_name(value)
        case Form.HANDLE:
            return module_of(kind) == "weir.reproducible.parts" or rules.is_exhausted(value) or bool(rules.standard_stream(value))
        case Form.NATIVE:
            with contextlib.suppress(Exception):
                return kind in _LOCKS or kind is pickle.PickleBuffer or kind in copyreg.dispatch_table or bool(value.__reduce_ex__(5))
            return False
    is_machinery = rules.is_machinery(value) and not issubclass(kind, (torch.nn.Module, str))
    return not is_machinery and not rules.is_shared_with_threads(value)


def has_global_name(code: Any) -> bool:
    """Report whether a class or a function can be pickled by its name."""
    return "<" not in code.__qualname__ and module_of(code) in sys.modules


def leaf(tensor: torch.Tensor) -> torch.Tensor:
    return tensor.detach().requires_grad_()


def tensor_view(base: torch.Tensor, shape: tuple[int, ...], strides: tuple[int, ...], offset: int) -> torch.Tensor:
    return base.detach().as_strided(shape, strides, offset)


def array_view(base: Any, shape: tuple[int, ...], dtype: object, offset: int, strides: tuple[int, ...]) -> object:
    return sys.modules["numpy"].ndarray(shape, dtype, base, offset, strides) if buffers.is_array(base) else base
