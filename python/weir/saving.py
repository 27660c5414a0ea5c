"""Checkpoints that let a script resume after a restart, on another node or in the next attempt.

Checkpoint files use the safetensors layout, so other programs can read each array by name. They contain no code.
"""

from __future__ import annotations

import atexit
import base64
import contextlib
import json
import operator
import os
import re
import shutil
import struct
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, TypeVar

from weir import task
from weir._task import commits
from weir.reproducible.iterables import Batches, Numbers, kept

T = TypeVar("T")

SUFFIX = ".safetensors"
SAVED_NAME = rf"\d{{12}}({re.escape(SUFFIX)})?"  # the entries that Checkpoint.save writes
METADATA_KEY = "weir"  # the metadata entry that describes how the arrays are nested in the saved value
DTYPE_CODES = {
    "bool": "BOOL", "uint8": "U8", "int8": "I8", "uint16": "U16", "int16": "I16", "uint32": "U32", "int32": "I32",
    "uint64": "U64", "int64": "I64", "float16": "F16", "bfloat16": "BF16", "float32": "F32", "float64": "F64",
}  # fmt: skip
DTYPE_NAMES = {kind: name for name, kind in DTYPE_CODES.items()}


class Checkpoint:
    """The latest checkpoint of a script. `weir.checkpoint` returns it.

    Attributes:
        folder: The checkpoint directory. With `checkpoints: shared`, a framework can save its own files there.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._saved_at = time.monotonic()
        self._shared = "WEIR_COMMITS" in os.environ

    def epochs(self, *bounds: int) -> Iterable[int]:
        """Replace `range` in the loop over epochs. With `reproducible: true`, a restart continues in its saved epoch.

        Args:
            *bounds: The arguments of `range`.
        """
        return Numbers(range(*bounds), sys._getframe(1), has_steps=False)

    def steps(self, *bounds: int) -> Iterable[int]:
        """Replace `range` in a loop over training steps. It is saved and resumed like `batches`.

        Args:
            *bounds: The arguments of `range`.
        """
        return Numbers(range(*bounds), sys._getframe(1), has_steps=True)

    def batches(self, loader: Iterable[T]) -> Iterable[tuple[int, T]]:
        """Replace `enumerate` in the loop over batches. With `reproducible: true`, a restart continues at its saved batch.

        Weir saves checkpoints between iterations. They hold the random state, the files that the loop has written, and
        what it has changed in the script's variables and in the objects that they reach. Without the setting, nothing is saved.

        Args:
            loader: A `DataLoader` or any other iterable. It is not sharded or seeded.

        Returns:
            An iterable of `(index, batch)`, with the length of the loader.
        """
        return Batches(loader, sys._getframe(1))

    def keep(self, *objects: object) -> None:
        """Add objects to the checkpoints of `batches` and `steps` that no variable reaches. Call it before the loops.

        Args:
            *objects: Objects with `state_dict` and `load_state_dict`, or objects whose attributes are to be saved.

        Raises:
            TypeError: An object cannot be restored in place, as with a number.
        """
        for item in objects:
            if item is None or isinstance(item, (int, float, str, bytes)):
                raise TypeError(f"checkpoint.keep: {item!r} cannot be restored in place; omit it, because the loop's variables are saved")
        kept.extend(objects)

    def commit(self, step: int) -> None:
        """Store the checkpoint directory of all nodes as one checkpoint. Call it on every rank, after a save.

        It returns when all ranks have committed this step and the files are stored, so later writes cannot affect the
        checkpoint. From then on, the step resumes only from commits. It needs the setting `checkpoints: shared`.
        Outside a workflow, it records the step in the directory.

        Args:
            step: The training step. Committing a higher step than before resets the step's restart count.

        Raises:
            RuntimeError: The ranks commit different steps, or the directory cannot be stored.
        """
        if not 0 <= (step := operator.index(step)) < 1 << 63:
            raise ValueError(f"checkpoint: step {step} is out of range; pass the number of training steps so far")
        commits.commit(self.folder, step)

    def last_commit(self) -> int | None:
        """Return the committed step that the script resumes from, or None at its first start. Call it at startup.

        After this call, the directory is stored only by `commit`.
        """
        return commits.last_step(self.folder)

    def load(self, default: Any = None) -> Any:
        """Load the latest checkpoint.

        Args:
            default: The value to return if no checkpoint exists.

        Returns:
            The saved state. For a saved file or directory, this is a path that is valid until the next save.
        """
        commits.has_asked_for_checkpoint = True
        entries = list(self._entries())
        saved = [entry for entry in entries if re.fullmatch(SAVED_NAME, entry[1].name)]
        newest = max(saved or entries, default=None)  # The script's own files are restored too, in any order.
        if newest is None:
            return default
        path = newest[1]
        if path.suffix == SUFFIX and path.stem.isdigit():
            return read(path)
        inner = list(path.iterdir()) if path.is_dir() and path.name.isdigit() else []
        return inner[0] if len(inner) == 1 else path

    def save(self, state: Any, *, every: float = 0) -> None:
        """Save a checkpoint. In a gang, only the state of rank 0 is stored.

        Args:
            state: Any nesting of numbers, strings, lists, dictionaries, NumPy arrays and PyTorch tensors, such as a
                `state_dict()`. Pass a `Path` to save a file or directory instead.
            every: The minimum interval between checkpoints in seconds. Earlier calls do nothing, unless
                `weir.should_stop` has detected a stop request.

        Raises:
            TypeError: The state contains an unsupported type.
        """
        if time.monotonic() - self._saved_at < every and not task.stop_requested():
            return
        if self._shared and commits.rank_and_size()[0] > 0:
            return
        names = [int(path.stem) for _, path in self._entries() if path.stem.isdigit()]
        name = f"{max(names, default=0) + 1:012d}"
        temporary = self.folder / f".{name}"
        if temporary.is_dir():  # left by an interrupted save
            shutil.rmtree(temporary)
        temporary.unlink(missing_ok=True)
        if isinstance(state, Path):
            temporary.mkdir()
            copy = shutil.copytree if state.is_dir() else shutil.copy2
            copy(state, temporary / state.name)
        else:
            name += SUFFIX
            write(temporary, state)
        # Backdate the entry, so that it is not mistaken for a write in progress.
        os.utime(temporary, (0, time.time() - 1))
        temporary.rename(self.folder / name)
        if self._shared:  # The agent deletes nothing from a shared directory.
            for _, path in sorted(self._entries())[:-1]:
                if path.is_dir():
                    shutil.rmtree(path)
                else:
                    path.unlink()
        self._saved_at = time.monotonic()

    def _entries(self) -> Iterator[tuple[int, Path]]:
        for path in self.folder.iterdir():
            if self._shared:  # Other files belong to the script, and restored files have new ctimes.
                if re.fullmatch(SAVED_NAME, path.name):
                    yield int(path.stem), path
            elif not path.name.startswith("."):
                with contextlib.suppress(FileNotFoundError):  # Weir may delete old checkpoints at any time.
                    yield path.stat().st_ctime_ns, path


def checkpoint(folder: str | os.PathLike[str] | None = None) -> Checkpoint:
    """Return the script's checkpoint. Call its `load` method at startup and its `save` method periodically.

    In a workflow step, the cluster stores the checkpoints.

    Args:
        folder: The checkpoint directory outside a workflow. Defaults to a temporary directory that is deleted at exit.
    """
    directory = os.environ.get("WEIR_CHECKPOINTS") or folder
    if directory is None:
        directory = tempfile.mkdtemp(prefix="weir-checkpoints-")
        atexit.register(shutil.rmtree, directory, ignore_errors=True)
    path = Path(directory)
    path.mkdir(parents=True, exist_ok=True)
    return Checkpoint(path)


def write(path: Path, state: Any) -> None:
    """Write a value and the arrays that it contains."""
    arrays: dict[str, tuple[str, list[int], Any]] = {}
    layout = json.dumps(_pack(state, "", arrays))
    header: dict[str, Any] = {"__metadata__": {METADATA_KEY: layout}}
    # Sort by decreasing element size, so that every array is aligned.
    ordered = sorted(arrays.items(), key=lambda item: -int(re.sub(r"\D", "", item[1][0]) or 8))
    offset = 0
    for name, (kind, shape, content) in ordered:
        header[name] = {"dtype": kind, "shape": shape, "data_offsets": [offset, offset + content.nbytes]}
        offset += content.nbytes
    text = json.dumps(header).encode()
    text += b" " * (-len(text) % 8)
    with path.open("wb") as file:
        file.write(struct.pack("<Q", len(text)) + text)
        for _, (_, _, content) in ordered:
            file.write(content)


def read(path: Path) -> Any:
    """Read a value that `write` stored."""
    content = bytearray(path.read_bytes())  # The arrays are writable views of this buffer.
    (length,) = struct.unpack_from("<Q", content)
    header = json.loads(content[8 : 8 + length])

    def find(name: str) -> tuple[str, list[int], memoryview]:
        entry = header[name]
        first, end = entry["data_offsets"]
        return DTYPE_NAMES[entry["dtype"]], entry["shape"], memoryview(content)[8 + length + first : 8 + length + end]

    return _unpack(json.loads(header["__metadata__"][METADATA_KEY]), find)


# A value that JSON cannot represent is encoded as an object with one special key: "$array", "$tensor" and "$number" (a
# NumPy scalar) name an array, "$pairs" holds a dictionary with non-string keys, and "$tuple" and "$bytes" hold those
# types.


def _pack(value: Any, key_path: str, arrays: dict[str, tuple[str, list[int], Any]]) -> Any:
    """Return a value's JSON form, and add its arrays to `arrays`."""
    if value is None or type(value) in (bool, int, float, str):
        return value
    if isinstance(value, Mapping):
        if all(type(key) is str and not key.startswith("$") for key in value):
            return {key: _pack(item, f"{key_path}.{key}".lstrip("."), arrays) for key, item in value.items()}
        return {
            "$pairs": [[_pack(key, key_path, arrays), _pack(item, f"{key_path}.{key}".lstrip("."), arrays)] for key, item in value.items()]
        }
    if type(value) in (list, tuple):
        items = [_pack(item, f"{key_path}.{i}".lstrip("."), arrays) for i, item in enumerate(value)]
        return items if type(value) is list else {"$tuple": items}
    if isinstance(value, bytes):
        return {"$bytes": base64.b64encode(value).decode()}
    packed = _array(value)
    if packed is None:
        raise TypeError(
            f"checkpoint: {key_path or 'the state'} has the unsupported type {type(value).__name__}; use numbers, strings, "
            "lists, dictionaries, arrays and tensors, or write a file and pass it to save(Path(…))"
        )
    name, base_name = key_path or "value", key_path or "value"
    for number in range(2, len(arrays) + 3):
        if name not in arrays and name != "__metadata__":
            break
        name = f"{base_name}#{number}"
    tag, arrays[name] = packed
    return {tag: name}


def _array(value: Any) -> tuple[str, tuple[str, list[int], Any]] | None:
    """Return the type, the shape and the bytes of an array or a tensor."""
    torch, numpy = sys.modules.get("torch"), sys.modules.get("numpy")
    if torch and isinstance(value, torch.Tensor):
        kind = DTYPE_CODES.get(str(value.dtype).removeprefix("torch."))
        dense = value.detach().cpu().contiguous()
        shape = list(dense.shape)
        return ("$tensor", (kind, shape, dense.reshape(-1).view(torch.uint8).numpy())) if kind else None
    if numpy and isinstance(value, (numpy.ndarray, numpy.generic)):
        kind = DTYPE_CODES.get(value.dtype.name)
        tag = "$array" if isinstance(value, numpy.ndarray) else "$number"
        little_endian = numpy.ascontiguousarray(value, value.dtype.newbyteorder("<"))
        return (tag, (kind, list(value.shape), little_endian.reshape(-1).view(numpy.uint8))) if kind else None
    return None


def _unpack(value: Any, find: Callable[[str], tuple[str, list[int], memoryview]]) -> Any:
    if isinstance(value, list):
        return [_unpack(item, find) for item in value]
    if not isinstance(value, dict):
        return value
    match next(iter(value.items()), ("", None)):
        case "$pairs", pairs:
            return {_unpack(key, find): _unpack(item, find) for key, item in pairs}
        case "$tuple", items:
            return tuple(_unpack(item, find) for item in items)
        case "$bytes", text:
            return base64.b64decode(text)
        case "$tensor", name:
            import torch

            kind, shape, content = find(name)
            if not len(content):
                return torch.empty(shape, dtype=getattr(torch, kind))
            return torch.frombuffer(content, dtype=getattr(torch, kind)).reshape(shape)
        case ("$array" | "$number") as tag, name:
            import numpy

            kind, shape, content = find(name)
            array = numpy.frombuffer(content, kind).reshape(shape)
            return array if tag == "$array" else array[()]
    return {key: _unpack(item, find) for key, item in value.items()}
