"""Read one value for the audit. This runs none of the user's code, and consumes no iterator.

All bounds are sizes. A limit of time would cut two starts at different places.
"""

from __future__ import annotations

import contextlib
import enum
import functools
import gc
import io
import itertools
import marshal
import os
import sys
import types
import warnings
import zlib
from collections.abc import Iterable, Mapping
from pathlib import PurePath
from typing import Any, NamedTuple

import torch

from weir._shared import usercode
from weir._task import randomness
from weir.reproducible import agent, checksums, credentials, fingerprint, introspection
from weir.reproducible.audit import ignored
from weir.reproducible.introspection import derives_from

_MAX_LISTED_ITEMS = 256  # A longer container of plain values gets one digest.
MAX_VISITED_ITEMS = 2048  # Of a longer container of other objects, about _MAX_LISTED_ITEMS are visited.
_MAX_PLAIN_BYTES, _MAX_TOTAL_PLAIN_BYTES = 4 << 20, 16 << 20  # per container, and per walk
_MAX_TEXT_LENGTH = 1 << 20
_CRC_BYTES = 64 << 10

NUMBERS = frozenset({type(None), bool, int, float, complex, range, torch.dtype, torch.device, torch.Size})
OPAQUE = "opaque"  # the digest of an object whose state cannot be read


class Reading(NamedTuple):
    """The digest of a value itself, and the values that it refers to, by labels such as `.best` and `[0]`.

    If `is_sample`, these cover only a part of the value.
    """

    digest: object = None
    children: Mapping[str, object] = types.MappingProxyType({})
    is_sample: bool = False


class Reader:
    """Reads the values of one walk. `earlier_names` maps the file names of this start to those of the saved one."""

    def __init__(self, directories: Iterable[str], earlier_names: Mapping[str, str]) -> None:
        self._directories = sorted({str(agent.directory()), *directories}, key=len, reverse=True)
        self._earlier_names = earlier_names
        self._secrets = credentials.known_values()
        self._plain_bytes = 0

    def read(self, value: Any) -> Reading:
        """Return the content of a value, without the attributes of an instance."""
        kind = type(value)
        if kind in NUMBERS:
            return Reading(value.type if kind is torch.device else repr(value))  # A restart may get another GPU.
        if issubclass(kind, enum.Enum):
            return Reading(vars(value)["_name_"])
        if issubclass(kind, (str, PurePath)):
            return Reading(zlib.crc32(self._text(value).encode(errors="replace")), is_sample=kind is str and len(value) > _MAX_TEXT_LENGTH)
        if issubclass(kind, torch.Tensor):
            return Reading((tuple(value.shape), value.is_leaf and value.requires_grad, *map(_tensor, fingerprint.dense_parts(value))))
        if base := introspection.container_of(kind):
            return self._container(value, base)
        if derives_from(kind, ("numpy.ndarray", "numpy.generic")):
            return self._array(value)
        if randomness.is_generator(value):
            return Reading(randomness.digest(value))
        if derives_from(kind, ("_io.",)) and introspection.native_base(kind) is kind:
            return _file(value)
        return read_references(value)

    def _text(self, value: str | PurePath) -> str:
        """Return a string without the parts that differ between starts."""
        text = str(value) if isinstance(value, PurePath) else str.__str__(value)
        if len(text) > _MAX_TEXT_LENGTH:
            return f"{len(text)} {text[:: len(text) // _MAX_TEXT_LENGTH + 1]}"
        for part in *self._secrets, *self._directories:
            text = text.replace(part, "…")
        if self._earlier_names and "/" in text:
            return "/".join(self._earlier_names.get(name, name) for name in text.split("/"))
        return text

    def _array(self, array: Any) -> Reading:
        numpy = sys.modules["numpy"]
        if isinstance(array, numpy.memmap) or isinstance(array.base, numpy.memmap):  # It may be a whole corpus on disk.
            return Reading(array.shape)
        if array.dtype.hasobject:
            stride = array.size // MAX_VISITED_ITEMS + 1
            return Reading(array.shape, {".flat": array.flat[::stride].tolist()}, is_sample=stride > 1)
        if array.nbytes <= _CRC_BYTES:
            return Reading((array.shape, zlib.crc32(array.tobytes())))
        values, stride = numpy.asarray(array), 1
        if not values.flags.c_contiguous:  # Overlapping windows can be far larger than their memory.
            stride = values.nbytes // _MAX_TOTAL_PLAIN_BYTES + 1
            values = numpy.ascontiguousarray(values[::stride])
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # The array may be read-only.
            digest = _tensor(torch.frombuffer(values.reshape(-1).view("u1").data, dtype=torch.uint8))
        return Reading((array.shape, digest), is_sample=stride > 1)

    def _container(self, container: Any, base: Any) -> Reading:
        size = base.__len__(container)
        if size == 0:
            return Reading(0)
        if base in (set, frozenset):
            members = base.__iter__(container)
            return Reading((size, sum(zlib.crc32(self._key(member).encode(errors="replace")) for member in members)))
        iterate = base.items if issubclass(base, dict) else base.__iter__
        if size > _MAX_LISTED_ITEMS and self._plain_bytes < _MAX_TOTAL_PLAIN_BYTES:
            with contextlib.suppress(ValueError):
                return Reading((size, self._plain_digest(iterate(container))))
        stride = size // _MAX_LISTED_ITEMS if size > MAX_VISITED_ITEMS else 1
        first = (size - 1) % stride  # The last item is the likeliest to change.
        sample = zip(range(first, size, stride), itertools.islice(iterate(container), first, None, stride), strict=True)
        if not issubclass(base, dict):
            return Reading(size, {f"[{position}]": item for position, item in sample}, is_sample=stride > 1)
        return Reading(size, {self._label(key, position): item for position, (key, item) in sample}, is_sample=stride > 1)

    def _label(self, key: Any, position: int) -> str:
        is_address = type(key) is int and key > 1 << 32
        if not is_address and (type(key) in NUMBERS or type(key) is str):
            return f"[{self._key(key)}]"
        return f"[#{position}]"

    def _key(self, key: Any, depth: int = 0) -> str:
        """Describe a key or a member of a set in the same way at every start."""
        kind = type(key)
        if issubclass(kind, (str, PurePath)):
            return repr(self._text(key))
        if kind in NUMBERS or kind is bytes or derives_from(kind, ("numpy.generic",)):
            return repr(key)
        if depth > 1 or ignored.is_ignored_class(kind):
            return ""
        members = tuple.__iter__(key) if issubclass(kind, tuple) else introspection.attributes(key).values()
        return ",".join(self._key(member, depth + 1) for member in members)

    def _plain_digest(self, items: Iterable[object]) -> int:
        """Return the digest of numbers, strings and containers of these, or raise ValueError."""
        iterator, digest, size, count = iter(items), 0, 0, 1
        while chunk := list(itertools.islice(iterator, count)):
            content = marshal.dumps(chunk, 2)  # Version 2 does not depend on which objects are shared.
            size += len(content)
            self._plain_bytes += len(content)
            if size > _MAX_PLAIN_BYTES or self._has_paths(chunk[0]):
                raise ValueError("the items must be read one by one")
            digest = zlib.crc32(content, digest)
            count = min(2 * count, _MAX_LISTED_ITEMS)
        return digest

    def _has_paths(self, item: Any) -> bool:
        """Report whether an item has a string that may be a path, and so differ between starts."""
        if type(item) in (list, tuple, dict):
            return any(map(self._has_paths, item.values() if type(item) is dict else item))
        return type(item) is str and "/" in item


def read_references(value: Any) -> Reading:
    """Read a function, a class, an iterator or another object that holds no data in bulk."""
    kind = type(value)
    if kind is types.FunctionType:
        cells = zip(value.__code__.co_freevars, value.__closure__ or (), strict=True)
        closure = {f".<{name}>": content for name, cell in cells for content in gc.get_referents(cell)}
        defaults = {".__defaults__": value.__defaults__, ".__kwdefaults__": value.__kwdefaults__}
        return Reading((value.__qualname__, value.__code__.co_firstlineno), closure | defaults)
    if kind in (types.MethodType, types.BuiltinMethodType, types.MethodWrapperType):
        return Reading(getattr(value, "__name__", None), {".__self__": value.__self__})
    if kind is functools.partial:
        return Reading(None, {".func": value.func, ".args": value.args, ".keywords": value.keywords})
    if issubclass(kind, type):
        return Reading(introspection.name_of(value), _class_attributes(value))
    if kind is types.GeneratorType:
        return _generator(value)
    if derives_from(kind, ("torch.utils.data.dataloader._BaseDataLoaderIter",)):
        return Reading((vars(value).get("_num_yielded"), vars(value).get("_base_seed")))
    if derives_from(kind, ("pandas.core.generic.NDFrame",)):
        return _table(value)
    if introspection.native_base(kind) in (object, types.SimpleNamespace):
        return Reading()
    return _native(value)


def has_audited_attributes(kind: type) -> bool:
    """Report whether the attributes of an instance add to what `Reader.read` returns."""
    summarized = ("torch.utils.data.dataloader._BaseDataLoaderIter", "pandas.", "pathlib.", "enum.", "torch.Tensor", "_io.", "numpy.")
    return not issubclass(kind, type) and not derives_from(kind, summarized)


def _class_attributes(kind: type) -> dict[str, object]:
    members = {f".{name}": member for name, member in vars(kind).items() if not name.startswith(("__", "_abc_"))}
    if usercode.is_users(introspection.module_of(kind)):
        return members | {".__bases__": kind.__bases__}
    if ignored.is_frameworks_code(kind) or introspection.module_of(kind).partition(".")[0] in sys.stdlib_module_names:
        return {}
    return {label: member for label, member in members.items() if type(member) in (int, float, list)}  # The others are caches.


def _generator(generator: Any) -> Reading:
    frame = generator.gi_frame
    if frame is None or generator.gi_running or frame.f_globals.get("__name__", "").startswith("weir."):
        return Reading()
    variables = {f".{name}": value for name, value in frame.f_locals.items()}
    iterators = [each for each in gc.get_referents(generator, frame) if hasattr(type(each), "__next__")]  # of `for` and `yield from`
    is_progress_bar = frame.f_globals.get("__name__", "").startswith("tqdm.")
    return Reading(frame.f_lasti, _numbered(iterators) | ({} if is_progress_bar else variables))


def _table(table: Any) -> Reading:
    pandas = sys.modules["pandas"]
    rows = table.iloc[:: table.size // _CRC_BYTES + 1]
    return Reading((table.shape, zlib.crc32(pandas.util.hash_pandas_object(rows).to_numpy().tobytes())), is_sample=len(rows) < len(table))


def whole_content(value: Any) -> object:
    """Return plain data that covers all of a data frame or an array that `Reader.read` samples, and None for any other value."""
    if derives_from(type(value), ("pandas.core.generic.NDFrame",)):
        return zlib.crc32(sys.modules["pandas"].util.hash_pandas_object(value).to_numpy().tobytes())
    if introspection.name_of(type(value)) != "numpy.ndarray" or (value.flags.c_contiguous and not value.dtype.hasobject):
        return None
    if value.dtype.hasobject:
        return value.tolist()
    owner = value
    while (base := getattr(owner, "base", None)) is not None and hasattr(base, "__array_interface__"):
        owner = base
    return None if isinstance(owner, sys.modules["numpy"].memmap) else [owner.ravel("K")]


def _native(value: Any) -> Reading:
    """Read an object that is written in C, if its class is known to allow that."""
    kind = type(value)
    name = introspection.name_of(kind)
    if kind in (bytes, bytearray) or name == "array.array":
        return Reading(zlib.crc32(value))
    if introspection.module_of(kind) in ("datetime", "decimal", "time") or kind in (itertools.count, slice):
        return Reading(repr(value))
    if name == "sqlite3.Connection":
        return Reading(value.total_changes)
    if name == "_csv.reader":
        return Reading(value.line_num)
    if not hasattr(kind, "__next__") or introspection.module_of(kind) not in ("builtins", "collections", "_collections", "itertools"):
        return Reading(OPAQUE)
    if hasattr(kind, "__length_hint__") and kind is not itertools.repeat:
        return Reading(value.__length_hint__(), _numbered(gc.get_referents(value)[:1]))
    if introspection.module_of(kind) == "itertools" and sys.version_info >= (3, 14):
        # The position of a cycle cannot be read, so it must count as changed.
        return Reading(os.urandom(8) if kind is itertools.cycle else None, _numbered(gc.get_referents(value)))
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        return Reading(None, _numbered(value.__reduce__()[1:]))


def _numbered(values: Iterable[object]) -> dict[str, object]:
    return {f".<{number}>": value for number, value in enumerate(values)}


def _file(file: Any) -> Reading:
    if isinstance(file, (io.StringIO, io.BytesIO)):
        return Reading(file.tell(), {".getvalue()": file.getvalue()})
    if not file.readable() or not file.seekable():  # The content of an output file is audited on disk.
        return Reading(OPAQUE)
    try:
        return Reading(file.tell(), {".name": file.name})
    except OSError:  # A text file does not report its position after next(), so it must count as changed.
        return Reading(os.urandom(8))


def _tensor(tensor: torch.Tensor) -> object:
    """Return a digest that depends on the order of the values, unlike a fingerprint."""
    if _CRC_BYTES < tensor.nbytes <= tensor.untyped_storage().nbytes():
        return checksums.of(tensor)
    content = fingerprint.stored_bytes(tensor)
    if len(content) > _CRC_BYTES:
        return checksums.of_bytes(content)
    on_host = content.cpu()
    return zlib.crc32(fingerprint.memory(on_host))
