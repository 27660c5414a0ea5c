"""Weir's checkpoint within the shared directory.

    .weir/step-N/header   the Header, as JSON
    .weir/step-N/rank-R   the state of rank R, as a pickle that refers to objects
    .weir/objects/SHA     the bytes of a large tensor or an output file

Equal content has one name, so replicated weights are stored once, and content that has not changed is not stored again.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import pickle
import shutil
import tempfile
from collections.abc import Collection, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path, PurePath
from typing import Any

import torch

from weir.reproducible import fingerprint

FORMAT = 2  # Runs before edition 7 keep format 1.
_INLINE_BYTES = 64 << 10  # A smaller tensor is part of the pickle.
_CHUNK_BYTES = 1 << 20


@dataclass(frozen=True)
class Header:
    """What a restarted script needs before it reaches the loop of its checkpoint."""

    format: int
    step: int
    ranks: int
    loop: int  # the number of outermost loops that had ended


@dataclass(frozen=True)
class Encoded:
    """The state of one rank, with the tensors that are stored as objects, by digest."""

    pickled: bytes
    tensors: dict[str, torch.Tensor]


class Storage:
    """One rank's access to the checkpoint.

    Args:
        folder: The shared checkpoint directory.
        rank: This rank.
        directories: The work directory of each rank. Paths below them are stored as relative paths.
    """

    def __init__(self, folder: Path, rank: int, directories: Sequence[str]) -> None:
        self.objects = folder / ".weir" / "objects"
        self._root = folder / ".weir"
        self._rank = rank
        self._directories = directories
        # The objects of the last checkpoint. After a restart every node has all of them, and later only its own new ones.
        self._stored = {path.name for path in self.objects.glob("*")}

    def header(self) -> Header | None:
        """Return the header of the restored checkpoint, if there is one."""
        path = next(self._root.glob("step-*/header"), None)
        if path is None:
            return None
        fields = json.loads(path.read_bytes())
        if fields["format"] > FORMAT:
            raise RuntimeError(f"checkpoint: format {fields['format']} needs a newer release of Weir; upgrade this node")
        return Header(**fields)

    def read(self, header: Header) -> Any:
        """Return this rank's state."""
        with (self._root / f"step-{header.step}" / f"rank-{self._rank}").open("rb") as file:
            return _Unpickler(file, self.objects, self._directories).load()

    def encode(self, state: object) -> Encoded:
        """Serialize a state, without writing anything."""
        buffer = io.BytesIO()
        pickler = _Pickler(buffer, self._directories)
        pickler.dump(state)
        return Encoded(buffer.getvalue(), pickler.tensors)

    def add_file(self, path: Path) -> str:
        """Copy a file to an object, and return its digest. Another thread of the script may be writing to the file."""
        self.objects.mkdir(parents=True, exist_ok=True)
        digest = hashlib.sha256()
        with path.open("rb") as source, tempfile.NamedTemporaryFile(dir=self.objects, delete=False) as copy:
            while chunk := source.read(_CHUNK_BYTES):
                digest.update(chunk)
                copy.write(chunk)
        Path(copy.name).replace(self.objects / digest.hexdigest())
        return digest.hexdigest()

    def write(self, header: Header, encoded: Encoded, digests: Sequence[Collection[str]]) -> None:
        """Replace the checkpoint. `digests` lists the objects of each rank, so that the ranks can divide the equal ones."""
        self.objects.mkdir(parents=True, exist_ok=True)
        needed = set[str]().union(*digests)
        for path in self.objects.iterdir():
            if path.name not in needed:
                path.unlink(missing_ok=True)  # The other ranks of this node delete it too.
        for digest in encoded.tensors.keys() - self._stored:
            holders = [rank for rank, held in enumerate(digests) if digest in held]
            if holders[int(digest, 16) % len(holders)] == self._rank:
                content = fingerprint.bytes_of(encoded.tensors[digest]).cpu()
                (self.objects / digest).write_bytes(fingerprint.memory(content))
        self._stored = needed
        directory = self._root / f"step-{header.step}"
        for path in set(self._root.glob("step-*")) - {directory}:
            shutil.rmtree(path, ignore_errors=True)
        directory.mkdir(exist_ok=True)
        (directory / f"rank-{self._rank}").write_bytes(encoded.pickled)
        if self._rank == 0:
            (directory / "header").write_text(json.dumps(asdict(header)))


class _Pickler(pickle.Pickler):
    def __init__(self, file: io.BytesIO, directories: Sequence[str]) -> None:
        super().__init__(file, pickle.HIGHEST_PROTOCOL)
        self.tensors: dict[str, torch.Tensor] = {}
        self._directories = tuple(directory + os.sep for directory in directories)
        # Views of the same values get the same reference. The tensor is retained, so that its address is not reused.
        self._references: dict[object, tuple[torch.Tensor, object]] = {}

    def persistent_id(self, item: Any) -> object:
        kind = type(item)
        if kind is torch.Tensor and item.layout == torch.strided and not item.is_quantized:
            key = item.device, item.data_ptr(), item.dtype, item.shape, item.stride()
            if key not in self._references:
                self._references[key] = item, self._reference(item)
            return self._references[key][1]
        if (kind is str or issubclass(kind, PurePath)) and f"{item}{os.sep}".startswith(self._directories):
            rank = next(rank for rank, directory in enumerate(self._directories) if f"{item}{os.sep}".startswith(directory))
            return "path", kind, rank, os.fsencode(str(item)[len(self._directories[rank]) - 1 :])
        return None

    def _reference(self, tensor: torch.Tensor) -> object:
        content = fingerprint.bytes_of(tensor).cpu()
        source: bytes | str
        if len(content) < _INLINE_BYTES:
            source = bytes(fingerprint.memory(content))
        else:
            source = hashlib.sha256(fingerprint.memory(content)).hexdigest()
            self.tensors[source] = tensor
        # A restart may give the rank another GPU.
        is_own_gpu = tensor.is_cuda and tensor.device.index == torch.cuda.current_device()
        strides = torch.empty_like(tensor, device="meta").stride()  # The memory format selects kernels.
        return (
            "tensor",
            len(self._references),
            source,
            tensor.dtype,
            tuple(tensor.shape),
            strides,
            "cuda" if is_own_gpu else str(tensor.device),
        )


class _Unpickler(pickle.Unpickler):
    def __init__(self, file: io.BufferedReader, objects: Path, directories: Sequence[str]) -> None:
        super().__init__(file)
        self._objects = objects
        self._directories = directories
        self._tensors: dict[int, torch.Tensor] = {}

    def persistent_load(self, reference: Any) -> object:
        if reference[0] == "path":
            _, kind, rank, rest = reference
            return kind(self._directories[rank] + os.fsdecode(rest))
        _, number, source, dtype, shape, strides, device = reference
        if number not in self._tensors:
            values = torch.empty(shape, dtype=dtype, device="cpu")
            if values.numel() > 0:
                with io.BytesIO(source) if isinstance(source, bytes) else (self._objects / source).open("rb") as file:
                    file.readinto(fingerprint.memory(fingerprint.bytes_of(values)))
            self._tensors[number] = torch.empty_strided(shape, strides, dtype=dtype, device=device).copy_(values)
        return self._tensors[number]
