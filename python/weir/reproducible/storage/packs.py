"""The packs of one rank.

The pack of changing content is overwritten in place, so its pages in the page cache serve as a reused staging buffer. Unlike
a buffer in the process, they cannot exhaust the task's memory: if there is no room, the kernel makes the save wait for the disk.
"""

from __future__ import annotations

import collections
import contextlib
import io
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import BinaryIO, NamedTuple

import torch

from weir.reproducible import fingerprint
from weir.reproducible.failures import RestoreError

_CHANGING = "changing"
_MIN_PACK_BYTES = 4 << 20  # Smaller packs are merged, and a file of this size gets a pack of its own.
_MIN_USED_SHARE = 0.9  # A restart downloads the unused part of a pack too.
_TENSOR_CHUNK_BYTES, _FILE_CHUNK_BYTES = 16 << 20, 256 << 10


class File(NamedTuple):
    path: Path
    nbytes: int


Source = torch.Tensor | File


class Extent(NamedTuple):
    pack: str
    offset: int
    size: int


class Packs:
    """Content by key. Content with the same key must be equal.

    Attributes:
        extents: Where each item is. The caller stores and restores it.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.extents: dict[str, Extent] = {}

    def replace(self, step: int, sources: Mapping[str, Source]) -> None:
        """Make the directory hold these items, and nothing else. A file that has disappeared is left out."""
        self.directory.mkdir(parents=True, exist_ok=True)
        earlier = {key: extent for key, extent in self.extents.items() if key in sources}
        kept = self._worth_keeping(earlier)
        for path in list(self.directory.iterdir()):
            if path.name != _CHANGING and path.name not in kept:
                path.unlink()
        self.extents = {key: extent for key, extent in earlier.items() if extent.pack in kept}
        packs: dict[str, dict[str, Source]] = {_CHANGING: {}}
        for number, (key, source) in enumerate(sources.items(), 1):
            if key in self.extents:
                continue
            if isinstance(source, File) and source.nbytes >= _MIN_PACK_BYTES:
                name = f"kept-{step}-{number}"
            else:
                name = f"kept-{step}-0" if key in earlier else _CHANGING
            packs.setdefault(name, {})[key] = source
        for name, items in packs.items():
            self._write(name, items)

    def read(self, key: str) -> torch.Tensor:
        """Return an item as a tensor of bytes."""
        content = torch.empty(self.extents[key].size, dtype=torch.uint8, device="cpu")
        with self._open(key) as pack:
            pack.readinto(fingerprint.memory(content))
        return content

    def copy(self, key: str, path: Path) -> None:
        """Write an item to a file."""
        with self._open(key) as pack, path.open("wb") as target:
            _copy(pack, target, self.extents[key].size)

    @contextlib.contextmanager
    def _open(self, key: str) -> Iterator[io.BufferedReader]:
        name, offset, size = self.extents[key]
        with (self.directory / name).open("rb") as pack:
            if os.fstat(pack.fileno()).st_size < offset + size:
                raise RestoreError(f"{pack.name} is too short; do not change Weir's files in $WEIR_CHECKPOINTS")
            pack.seek(offset)
            yield pack

    def _worth_keeping(self, needed: Mapping[str, Extent]) -> set[str]:
        used: collections.Counter[str] = collections.Counter()
        for extent in needed.values():
            used[extent.pack] += extent.size
        sizes = {path.name: path.stat().st_size for path in self.directory.iterdir() if path.name in used and path.name != _CHANGING}
        kept = {name for name, size in sizes.items() if used[name] >= _MIN_USED_SHARE * size}
        if kept == used.keys():  # There will be no new pack into which to merge a small one.
            return kept
        return {name for name in kept if sizes[name] >= _MIN_PACK_BYTES}

    def _write(self, name: str, items: Mapping[str, Source]) -> None:
        path = self.directory / name
        with path.open("r+b" if path.exists() else "wb") as pack:
            for key, source in items.items():
                offset = pack.tell()
                with contextlib.suppress(FileNotFoundError):  # It was a temporary file of another thread.
                    _append(pack, source)
                    self.extents[key] = Extent(name, offset, pack.tell() - offset)
            pack.truncate()


def _append(pack: BinaryIO, source: Source) -> None:
    if isinstance(source, File):
        with source.path.open("rb") as file:
            _copy(file, pack, source.nbytes)
        return
    for chunk in fingerprint.bytes_of(source).split(_TENSOR_CHUNK_BYTES):
        on_host = chunk.cpu()
        pack.write(fingerprint.memory(on_host))


def _copy(source: BinaryIO, target: BinaryIO, size: int) -> None:
    while chunk := source.read(min(size, _FILE_CHUNK_BYTES)):
        size -= target.write(chunk)
