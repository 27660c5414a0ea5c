"""The parts of the storage that all formats have."""

from __future__ import annotations

import json
import os
import pickle
import shutil
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path, PurePath
from typing import IO, TYPE_CHECKING, Any, NamedTuple, Protocol

import torch

from weir.reproducible.storage.upload import Upload

if TYPE_CHECKING:
    from weir.reproducible.storage.catalog import Catalog

FORMAT = 2
ROOT = ".weir"
INLINE_BYTES = 64 << 10  # A smaller tensor is stored with the pickle.


@dataclass(frozen=True)
class Header:
    """What a restarted script needs before it reaches the loop of its checkpoint."""

    format: int
    step: int
    ranks: int
    loop: int  # the number of outermost loops that had ended

    @staticmethod
    def exists(folder: Path) -> bool:
        return any(folder.glob(f"{ROOT}/step-*/header"))

    @staticmethod
    def read(folder: Path) -> Header | None:
        """Return the header of the restored checkpoint, if there is one."""
        path = next(folder.glob(f"{ROOT}/step-*/header"), None)
        if path is None:
            return None
        fields = json.loads(path.read_bytes())
        if fields["format"] > FORMAT:
            raise RuntimeError(f"checkpoint: format {fields['format']} needs a newer release of Weir; upgrade this node")
        return Header(**fields)

    def directory(self, folder: Path) -> Path:
        return folder / ROOT / f"step-{self.step}"

    def write(self, folder: Path, rank: int) -> None:
        """Replace the previous header, of which every node may have a copy."""
        directory = self.directory(folder)
        for path in set(folder.glob(f"{ROOT}/step-*")) - {directory}:
            shutil.rmtree(path, ignore_errors=True)
        directory.mkdir(parents=True, exist_ok=True)
        if rank == 0:
            (directory / "header").write_text(json.dumps(asdict(self)))


class Storage(Protocol):
    """One rank's access to the checkpoint. `save` and `read` are collectives."""

    def save(self, header: Header, capture: Callable[[], object]) -> Upload | None:
        """Replace the checkpoint by the result of `capture`, and return its upload unless that has ended."""

    def read(self, header: Header) -> Any:
        """Return this rank's state."""

    def add_file(self, path: Path, key: str | None) -> str:
        """Add a file during `capture`, and return its key. `key` is its key in the last checkpoint, if it has not changed."""

    def add_catalog(self, catalog: Catalog) -> None:
        """Add, during `capture`, the list of what users can download."""

    def copy_file(self, key: str, path: Path) -> None:
        """Write a file of the checkpoint that was read."""


class Layout(NamedTuple):
    """A tensor without its values."""

    dtype: torch.dtype
    shape: tuple[int, ...]
    strides: tuple[int, ...]  # The memory format selects kernels.
    device: str

    @staticmethod
    def of(tensor: torch.Tensor) -> Layout:
        is_own_gpu = tensor.is_cuda and tensor.device.index == torch.cuda.current_device()  # A restart may get another GPU.
        strides = torch.empty_like(tensor, device="meta").stride()
        return Layout(tensor.dtype, tuple(tensor.shape), strides, "cuda" if is_own_gpu else str(tensor.device))

    def build(self, content: torch.Tensor | bytes) -> torch.Tensor:
        """Return a new tensor with some bytes in row-major order."""
        tensor = torch.empty_strided(self.shape, self.strides, dtype=self.dtype, device=self.device)
        if len(content) == 0:
            return tensor
        if isinstance(content, bytes):
            content = torch.frombuffer(bytearray(content), dtype=torch.uint8)
        return tensor.copy_(content.view(self.dtype).view(self.shape))


def view_of(tensor: torch.Tensor) -> object:
    """Return a key that is equal for dense tensors that show the same memory in the same way."""
    return tensor.device, tensor.data_ptr(), tensor.dtype, tensor.shape, tensor.stride()


class Pickler(pickle.Pickler):
    """Replaces tensors by references, and makes paths relative.

    Args:
        file: Receives the pickle.
        directories: The work directory of each rank.
        refer: Returns what a reference holds besides the tensor's number. It is called once per number, in order.
    """

    def __init__(self, file: IO[bytes], directories: Sequence[str], refer: Callable[[torch.Tensor], tuple[object, ...]]) -> None:
        super().__init__(file, pickle.HIGHEST_PROTOCOL)
        self._directories = tuple(directory + os.sep for directory in directories)
        self._refer = refer
        # Views of the same values get the same reference. The tensor is retained, so that its address is not reused.
        self._references: dict[object, tuple[torch.Tensor, object]] = {}

    def persistent_id(self, item: Any) -> object:
        kind = type(item)
        if kind is torch.Tensor and item.layout == torch.strided and not item.is_quantized:
            key = view_of(item)
            if key not in self._references:
                self._references[key] = item, ("tensor", len(self._references), *self._refer(item))
            return self._references[key][1]
        if (kind is str or issubclass(kind, PurePath)) and f"{item}{os.sep}".startswith(self._directories):
            rank = next(rank for rank, directory in enumerate(self._directories) if f"{item}{os.sep}".startswith(directory))
            return "path", kind, rank, os.fsencode(str(item)[len(self._directories[rank]) - 1 :])
        return None


class Unpickler(pickle.Unpickler):
    """Reads the result of a `Pickler`. `resolve` gets the number of a tensor and the rest of its reference, once."""

    def __init__(self, file: IO[bytes], directories: Sequence[str], resolve: Callable[..., torch.Tensor]) -> None:
        super().__init__(file)
        self._directories = directories
        self._resolve = resolve
        self._tensors: dict[int, torch.Tensor] = {}

    def persistent_load(self, reference: Any) -> object:
        if reference[0] == "path":
            _, kind, rank, rest = reference
            return kind(self._directories[rank] + os.fsdecode(rest))
        number = reference[1]
        if number not in self._tensors:
            self._tensors[number] = self._resolve(*reference[1:])
        return self._tensors[number]
