"""List the weights and files of a rank's share in JSON, so that they can be downloaded without reading a pickle.

checkpoint/command/download describes the format, and reads it.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Protocol

import torch

from weir.reproducible.storage import weights
from weir.reproducible.storage.packs import Extent

Locate = Callable[[torch.Tensor], bytes | str | None]  # returns the bytes of a saved tensor, or its key in the packs


class File(Protocol):
    """A saved output file."""

    @property
    def mode(self) -> int: ...
    @property
    def content(self) -> str: ...


class Catalog:
    """The catalog of one save. `modules` has all of the script's modules by their path."""

    def __init__(self, modules: Mapping[str, torch.nn.Module], files: Mapping[str, File | None]) -> None:
        self._modules = modules
        self._files = files
        self._inline = bytearray()

    def write(self, path: Path, locate: Locate, extents: Mapping[str, Extent]) -> None:
        listing = {
            "models": {name: self._model(model, locate) for name, model in weights.models(self._modules).items()},
            "files": {name: {"mode": entry.mode, "content": entry.content} for name, entry in self._files.items() if entry},
            "extents": {key: {"pack": pack, "offset": offset, "size": size} for key, (pack, offset, size) in extents.items()},
        }
        encoded = json.dumps(listing).encode()
        with path.open("wb") as file:
            file.writelines((len(encoded).to_bytes(8, "little"), encoded, self._inline))

    def _model(self, model: torch.nn.Module, locate: Locate) -> dict[str, object]:
        try:
            return {name: self._tensor(piece, locate) for name, piece in weights.pieces(model)}
        except Exception as error:  # A restart does not need the catalog, so no module may prevent the save.
            return {"*": {"omitted": f"not readable: {type(error).__name__}"}}

    def _tensor(self, piece: weights.Piece | str, locate: Locate) -> dict[str, object]:
        if isinstance(piece, str):
            return {"omitted": piece}
        source = locate(piece.local)
        if source is None:
            return {"omitted": "frozen, or not saved"}
        entry: dict[str, object] = {"dtype": str(piece.local.dtype), "shape": piece.shape, "piece": piece.number}
        if isinstance(source, str):
            entry["key"] = source
        else:
            entry["inline"] = {"offset": len(self._inline), "size": len(source)}
            self._inline += source
        return entry
