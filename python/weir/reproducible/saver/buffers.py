"""Detect changes in tensors, arrays, tables and long containers by their checksums, and overwrite buffers in place."""

from __future__ import annotations

import io
import itertools
import pickle
import sys
import zlib
from collections.abc import Container, Iterator
from typing import Any

import torch

from weir._task import randomness
from weir.reproducible import fingerprint, introspection
from weir.reproducible.saver import objects, rules
from weir.reproducible.saver.rules import Form

_CHUNK_ITEMS = 1024  # bounds the memo of a pickler
_CHUNK_BYTES = 16 << 20  # bounds the copy from a GPU


def is_array(value: object) -> bool:
    numpy = sys.modules.get("numpy")
    return numpy is not None and issubclass(type(value), numpy.ndarray)


def num_bytes(buffer: Any) -> int:
    if isinstance(buffer, torch.Tensor):
        return sum(part.nbytes for part in fingerprint.dense_parts(buffer))
    if is_array(buffer):
        return int(buffer.nbytes)
    return 8 * int(buffer.size) if hasattr(buffer, "axes") else sys.getsizeof(buffer)


def checksum(value: object, known: Container[int]) -> int | None:
    """Return a checksum of everything in a buffer or a container, or None if it is unreadable. It is valid in this process.

    The objects whose ids are `known` count by their identity.
    """
    sink = _Checksum()
    try:
        for chunk in _chunks(value):
            _Reader(sink, known).dump(chunk)
    except Exception:  # For example, its items form a chain that is too long to follow.
        return None
    return sink.value


def find_within(container: object, known: Container[int], wanted: set[int]) -> set[int]:
    """Return those of the wanted ids that belong to objects within a container, at any depth."""
    found: set[int] = set()
    for chunk in _chunks(container):
        reader = _Reader(_Checksum(), known)
        reader.dump(chunk)
        found |= wanted & reader.memo.copy().keys()
    return found


def content(buffer: Any) -> object:
    """Return what `overwrite` needs, without copying it."""
    if isinstance(buffer, torch.Tensor):
        return [buffer.detach()] if buffer.is_sparse else list(fingerprint.dense_parts(buffer))
    if is_array(buffer):
        return buffer.view()
    return buffer.__getstate__() if hasattr(buffer, "__setstate__") else buffer[:]


def overwrite(buffer: Any, saved: Any) -> None:
    if isinstance(buffer, torch.Tensor):
        _overwrite_tensor(buffer, saved)
    elif is_array(buffer):
        buffer[...] = saved
    elif hasattr(buffer, "__setstate__"):
        buffer.__setstate__(saved)
    else:
        buffer[:] = saved


def _overwrite_tensor(tensor: torch.Tensor, saved: list[torch.Tensor]) -> None:
    for target, value in zip(fingerprint.dense_parts(tensor), saved, strict=True):
        if (target.shape, target.dtype, target.layout) != (value.shape, value.dtype, value.layout):
            tensor.data = value
            return
        with torch.inference_mode():  # The target may have been created in this mode.
            target.copy_(value)


def _chunks(value: Any) -> Iterator[object]:
    if rules.form_of(value) is Form.BUFFER:
        yield _buffer_checksum(value)
        return
    items = objects.items(value)
    while chunk := list(itertools.islice(items, _CHUNK_ITEMS)):
        yield chunk


def _buffer_checksum(buffer: Any) -> object:
    sink = _Checksum()
    if isinstance(buffer, torch.Tensor):
        for part in fingerprint.dense_parts(buffer):
            for chunk in fingerprint.stored_bytes(part).split(_CHUNK_BYTES):
                on_host = chunk.cpu()
                sink.write(fingerprint.memory(on_host))
    elif isinstance(buffer, io.IOBase) and buffer.closed:
        return None
    elif is_array(buffer) and buffer.dtype.hasobject:
        return buffer.tolist()
    else:
        pickle.Pickler(sink, 5, buffer_callback=lambda block: sink.write(block.raw())).dump(buffer)
    return sink.value


class _Checksum:
    def __init__(self) -> None:
        self.value = 0

    def write(self, block: Any) -> None:
        self.value = zlib.crc32(block, self.value)


class _Reader(pickle.Pickler):
    """Writes values in a form that cannot be loaded, without running their code. C code handles plain data."""

    def __init__(self, sink: _Checksum, known: Container[int]) -> None:
        super().__init__(sink, 5)
        self._known = known

    def reducer_override(self, value: Any) -> Any:
        if value is tuple:  # It stands for every constructor.
            return NotImplemented
        return tuple, (), self._state(value)

    def _state(self, value: Any) -> object:
        if id(value) in self._known:
            return id(value)
        match rules.form_of(value):
            case Form.BUFFER:
                return _buffer_checksum(value)
            case Form.RANDOM:
                return randomness.get_state(value)
            case Form.OBJECT:
                return introspection.attributes(value), list(objects.items(value))
            case Form.CONSTANT:
                return hash(value)
        return id(value)
