"""The files of format 1.

.weir/step-N/rank-R   the state of rank R, as a pickle that refers to objects
.weir/objects/SHA     the bytes of a large tensor or an output file
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import torch

from weir.reproducible.storage.common import ROOT, Header, Layout, Unpickler
from weir.reproducible.storage.packed import PackedStorage


class UpgradingStorage(PackedStorage):
    """Reads a checkpoint of format 1, and replaces it with one of the current format."""

    def read(self, header: Header) -> Any:
        with (header.directory(self._folder) / f"rank-{self._ranks.rank}").open("rb") as file:
            return Unpickler(file, self._directories, self._resolve).load()

    def copy_file(self, key: str, path: Path) -> None:
        shutil.copyfile(self._objects() / key, path)

    def _replace_header(self, header: Header) -> None:
        super()._replace_header(header)
        shutil.rmtree(self._objects(), ignore_errors=True)  # The other ranks of this node delete them too.

    def _objects(self) -> Path:
        return self._folder / ROOT / "objects"

    def _resolve(self, _number: int, source: bytes | str, *layout: Any) -> torch.Tensor:
        return Layout(*layout).build(source if isinstance(source, bytes) else (self._objects() / source).read_bytes())
