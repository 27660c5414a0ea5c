"""One checksum for a value that the audit does not list: a large container, an object written in C, or a library's variable."""

from __future__ import annotations

import enum
import pickle
import types
import zlib
from collections.abc import Container
from typing import Any

import torch

from weir.reproducible import introspection
from weir.reproducible.audit import ignored, values

_MAX_BYTES, _MAX_NATIVE_BYTES, _MAX_LENIENT_BYTES = 2 << 30, 64 << 20, 256 << 10
_CODE = (type, types.FunctionType, types.MethodType, types.BuiltinFunctionType, torch.nn.Module, torch.optim.Optimizer)


def of(value: object, reader: values.Reader, skipped: Container[int] = (), *, is_lenient: bool = False) -> int | None:
    """Return a checksum that is equal for equal values in all starts, or None if the value cannot be read.

    Code, modules and optimizers within the value count by their class, as do the objects whose ids are `skipped`. With
    `is_lenient`, so do objects written in C, and only a small value is read.
    """
    sink = _Sink(_MAX_LENIENT_BYTES if is_lenient else _MAX_BYTES)
    try:
        _Writer(sink, reader, skipped, is_lenient).dump(value)
    except Exception:  # For example, it has a cycle of lists.
        return None
    return sink.checksum


def of_pickle(value: object) -> int | None:
    """Return the checksum of a value's own pickle, or None if it has none of a moderate size."""
    sink = _Sink(_MAX_NATIVE_BYTES)
    try:
        pickle.Pickler(sink, 5, buffer_callback=lambda block: sink.write(block.raw())).dump(value)
    except Exception:  # A class may refuse with any exception.
        return None
    return sink.checksum


class _Sink:
    def __init__(self, max_bytes: int) -> None:
        self.checksum = 0
        self._bytes_left = max_bytes

    def write(self, block: Any) -> None:
        self._bytes_left -= memoryview(block).nbytes
        if self._bytes_left < 0:
            raise OverflowError("the value is too large")
        self.checksum = zlib.crc32(block, self.checksum)


class _Writer(pickle.Pickler):
    """Writes values in a form that cannot be loaded. C code handles plain data."""

    def __init__(self, sink: _Sink, reader: values.Reader, skipped: Container[int], is_lenient: bool) -> None:
        super().__init__(sink, 5)
        self.fast = True  # Without a memo, it does not matter which equal values are one object.
        self._reader = reader
        self._skipped = skipped
        self._is_lenient = is_lenient
        self._seen: dict[int, tuple[int, object]] = {}

    def reducer_override(self, value: Any) -> Any:
        if value is tuple:  # It stands for every constructor.
            return NotImplemented
        return tuple, (), (introspection.name_of(type(value)), self._content(value))

    def _content(self, value: Any) -> object:
        kind = type(value)
        if issubclass(kind, _CODE) or ignored.is_ignored_class(kind) or id(value) in self._skipped:
            return None
        if introspection.derives_from(kind, ignored.FRAMEWORKS) and not introspection.container_of(kind):
            return None
        base = introspection.container_of(kind)
        is_composite = base or (introspection.native_base(kind) is object and values.has_audited_attributes(kind))
        if not is_composite or issubclass(kind, enum.Enum):
            return self._leaf(value)
        if base is not tuple and id(value) in self._seen:
            return self._seen[id(value)][0]
        self._seen[id(value)] = len(self._seen), value
        items = base and list(base.items(value) if issubclass(base, dict) else base.__iter__(value))
        return items, introspection.attributes(value)

    def _leaf(self, value: Any) -> object:
        if (whole := values.whole_content(value)) is not None:
            return whole
        digest, children, *_ = self._reader.read(value)
        if digest != values.OPAQUE or self._is_lenient or ignored.is_stateless(type(value)):
            return digest, dict(children), introspection.attributes(value) if type(value) is types.SimpleNamespace else None
        if (checksum := of_pickle(value)) is None:
            raise ValueError("an object cannot be read")
        return checksum
