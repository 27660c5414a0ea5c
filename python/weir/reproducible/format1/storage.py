"""The files of format 1. Some ranks of the gang may run release 1.1.0, so the collectives are part of the format.

    .weir/step-N/rank-R   the state of rank R, as a pickle that refers to objects
    .weir/objects/SHA     the bytes of a large tensor or an output file

Equal content has one name, so replicated weights are stored once, and content that has not changed is not stored again.
"""

from __future__ import annotations

import functools
import hashlib
import io
import shutil
import tempfile
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Any

import torch

from weir._task import commits
from weir.reproducible import agent, fingerprint
from weir.reproducible.failures import UnsavableState
from weir.reproducible.ranks import Ranks
from weir.reproducible.storage.common import INLINE_BYTES, ROOT, Header, Layout, Pickler, Unpickler

_CHUNK_BYTES = 1 << 20


class ObjectStorage:
    """Implements `storage.common.Storage`. Training waits for the upload."""

    def __init__(self, folder: Path, ranks: Ranks, directories: Sequence[str]) -> None:
        self._folder = folder
        self._objects = folder / ROOT / "objects"
        self._ranks = ranks
        self._directories = directories
        # The objects of the last checkpoint. After a restart every node has all of them, and later only its own new ones.
        self._stored = {path.name for path in self._objects.glob("*")}
        self._files: set[str] = set()

    def read(self, header: Header) -> Any:
        with self._pickle_path(header).open("rb") as file:
            return Unpickler(file, self._directories, self._resolve).load()

    def copy_file(self, key: str, path: Path) -> None:
        shutil.copyfile(self._objects / key, path)

    def add_file(self, path: Path, key: str | None) -> str:
        key = key or self._store_file(path)
        self._files.add(key)
        return key

    def add_catalog(self, catalog: object) -> None:
        pass

    def save(self, header: Header, capture: Callable[[], object]) -> None:
        self._objects.mkdir(parents=True, exist_ok=True)
        self._files.clear()
        pickled, problem = io.BytesIO(), ""
        tensors: dict[str, torch.Tensor] = {}
        try:
            Pickler(pickled, self._directories, functools.partial(_refer, tensors)).dump(capture())
        except Exception as error:
            problem = str(error) or type(error).__name__
        reports = self._ranks.gather((problem, tensors.keys() | self._files))
        if problem := max(problem for problem, _ in reports):
            raise UnsavableState(problem)
        self._write_objects(tensors, [digests for _, digests in reports])
        header.write(self._folder, self._ranks.rank)
        self._pickle_path(header).write_bytes(pickled.getvalue())
        agent.inject_fault("saving", header.step)
        self._ranks.barrier()  # The agent may not know how many ranks write to its directory.
        commits.commit(self._folder, header.step)

    def _pickle_path(self, header: Header) -> Path:
        return header.directory(self._folder) / f"rank-{self._ranks.rank}"

    def _resolve(self, _number: int, source: bytes | str, *layout: Any) -> torch.Tensor:
        return Layout(*layout).build(source if isinstance(source, bytes) else (self._objects / source).read_bytes())

    def _store_file(self, path: Path) -> str:
        """Copy a file to an object, and return its digest. Another thread of the script may be writing to the file."""
        digest = hashlib.sha256()
        with path.open("rb") as source, tempfile.NamedTemporaryFile(dir=self._objects, delete=False) as copy:
            while chunk := source.read(_CHUNK_BYTES):
                digest.update(chunk)
                copy.write(chunk)
        Path(copy.name).replace(self._objects / digest.hexdigest())
        return digest.hexdigest()

    def _write_objects(self, tensors: dict[str, torch.Tensor], digests: Sequence[Collection[str]]) -> None:
        """Replace the objects. `digests` lists those of each rank, so that the ranks can divide the equal ones."""
        needed = set[str]().union(*digests)
        for path in self._objects.iterdir():
            if path.name not in needed:
                path.unlink(missing_ok=True)  # The other ranks of this node delete it too.
        for digest in tensors.keys() - self._stored:
            holders = [rank for rank, held in enumerate(digests) if digest in held]
            if holders[int(digest, 16) % len(holders)] == self._ranks.rank:
                content = fingerprint.bytes_of(tensors[digest]).cpu()
                (self._objects / digest).write_bytes(fingerprint.memory(content))
        self._stored = needed


def _refer(large: dict[str, torch.Tensor], tensor: torch.Tensor) -> tuple[object, ...]:
    content = fingerprint.bytes_of(tensor).cpu()
    if len(content) < INLINE_BYTES:
        return bytes(fingerprint.memory(content)), *Layout.of(tensor)
    digest = hashlib.sha256(fingerprint.memory(content)).hexdigest()
    large[digest] = tensor
    return digest, *Layout.of(tensor)
