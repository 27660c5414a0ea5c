"""Save a rank's share of the state with one copy, and read it again."""

from __future__ import annotations

import collections
import io
import pickle
import shutil
import uuid
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, TypedDict

import torch

from weir._task import commits
from weir.reproducible import agent, checksums, fingerprint, guard
from weir.reproducible.failures import UnsavableState
from weir.reproducible.ranks import Ranks
from weir.reproducible.storage import eviction
from weir.reproducible.storage.catalog import Catalog
from weir.reproducible.storage.common import INLINE_BYTES, ROOT, Header, Layout, Pickler, Unpickler, view_of
from weir.reproducible.storage.division import Holdings, divide
from weir.reproducible.storage.packs import Extent, File, Packs, Source
from weir.reproducible.storage.upload import Upload


class _Index(TypedDict):
    state: bytes  # a pickle that refers to tensors by their position in `tensors`
    tensors: list[tuple[Any, ...]]  # the bytes of a small tensor or the checksum of a large one, followed by its Layout
    sizes: dict[str, int]  # of the large tensors, including those that other ranks store
    extents: dict[str, tuple[str, int, int]]


class _Draft:
    """A state whose large tensors have not been copied."""

    def __init__(self) -> None:
        self.pickled = io.BytesIO()
        self.tensors: list[tuple[Any, ...]] = []
        self.large: dict[str, torch.Tensor] = {}
        self.catalog: Catalog | None = None
        self._sources: dict[object, bytes | str] = {}

    def add(self, tensor: torch.Tensor) -> tuple[()]:
        source: bytes | str
        if tensor.nbytes < INLINE_BYTES:
            content = fingerprint.bytes_of(tensor).cpu()
            source = bytes(fingerprint.memory(content))
        else:
            source = checksums.of(tensor)
            self.large[source] = tensor
        self.tensors.append((source, *Layout.of(tensor)))
        self._sources[view_of(tensor)] = source
        return ()

    def locate(self, tensor: torch.Tensor) -> bytes | str | None:
        return self._sources.get(view_of(tensor))

    def sizes(self) -> dict[str, int]:
        return {key: tensor.nbytes for key, tensor in self.large.items()}


class PackedStorage:
    """Implements `common.Storage`.

    Args:
        folder: The shared checkpoint directory.
        ranks: The ranks of the script.
        directories: The work directory of each rank.
    """

    def __init__(self, folder: Path, ranks: Ranks, directories: Sequence[str]) -> None:
        self._folder = folder
        self._ranks = ranks
        self._directories = directories
        self._packs = Packs(folder / ROOT / "ranks" / str(ranks.rank))
        self._index = self._packs.directory / "index"
        self._files: dict[str, Source] = {}
        self._catalog: Catalog | None = None

    def add_catalog(self, catalog: Catalog) -> None:
        self._catalog = catalog

    def add_file(self, path: Path, key: str | None) -> str:
        key = key or uuid.uuid4().hex
        self._files[key] = File(path, path.stat().st_size)
        return key

    def copy_file(self, key: str, path: Path) -> None:
        if key in self._packs.extents:  # The audit names a file that disappeared during the save.
            self._packs.copy(key, path)

    def save(self, header: Header, capture: Callable[[], object]) -> Upload | None:
        draft, others = self._draft(capture)
        failure = ""
        try:
            self._write(header, draft, others)
        except (OSError, MemoryError, RuntimeError) as error:  # PyTorch reports a lack of memory as a RuntimeError.
            failure = str(error) or type(error).__name__
        agent.inject_fault("saving", header.step)
        # The script's own files are part of the checkpoint, and have no copy.
        has_own_files = any(path.name not in (ROOT, commits.STEP_FILE) for path in self._folder.glob("*"))
        failures, own_files = zip(*self._ranks.gather((failure, has_own_files)), strict=True)
        if failure := max(failures):
            for directory in self._packs.directory, header.directory(self._folder):  # The script may need the space.
                shutil.rmtree(directory, ignore_errors=True)
            agent.warn(f"a checkpoint could not be written, so a restart may repeat more steps: {failure}")
            return None
        return Upload(self._ranks, commits.request(self._folder, header.step, in_background=not any(own_files)))

    def _draft(self, capture: Callable[[], object]) -> tuple[_Draft, set[str]]:
        """Return this rank's state, and the tensors that other ranks store."""
        draft, problem = _Draft(), ""
        self._files = {}
        try:
            with checksums.remembered():  # The audit needs them too.
                Pickler(draft.pickled, self._directories, draft.add).dump(capture())
        except UnsavableState as error:
            problem = str(error)
        except Exception as error:
            problem = guard.describe(error)
        draft.catalog, self._catalog = self._catalog, None  # It must not keep the models alive after the save.
        problems, holdings = zip(*self._ranks.gather((problem, self._holdings(draft.sizes()))), strict=True)
        if problem := max(problems):
            raise UnsavableState(problem)
        return draft, {key for key, tensor in divide(holdings).items() if tensor.owner != self._ranks.rank}

    def _holdings(self, sizes: Mapping[str, int]) -> Holdings:
        return Holdings(sizes, frozenset(sizes.keys() & self._packs.extents.keys()))

    def _replace_header(self, header: Header) -> None:
        header.write(self._folder, self._ranks.rank)

    def _write(self, header: Header, draft: _Draft, others: set[str]) -> None:
        self._replace_header(header)
        sources = {key: tensor for key, tensor in draft.large.items() if key not in others} | self._files
        inline_bytes = sum(len(source) for source, *_ in draft.tensors if isinstance(source, bytes)) + draft.pickled.tell()
        eviction.check(self._packs.directory.parent, self._ranks.rank, inline_bytes + sum(source.nbytes for source in sources.values()))
        self._packs.replace(header.step, sources)
        extents = {key: extent[:] for key, extent in self._packs.extents.items()}
        index = _Index(state=draft.pickled.getvalue(), tensors=draft.tensors, sizes=draft.sizes(), extents=extents)
        self._index.write_bytes(pickle.dumps(index, 5))
        if draft.catalog:
            draft.catalog.write(self._packs.directory / "catalog", draft.locate, self._packs.extents)

    def read(self, header: Header) -> Any:
        if not self._index.exists():
            commits.fetch_rank(self._ranks.rank)
        index: _Index = pickle.loads(self._index.read_bytes())
        self._packs.extents = {key: Extent(*extent) for key, extent in index["extents"].items()}
        return Unpickler(io.BytesIO(index["state"]), self._directories, self._read_tensors(index).pop).load()

    def _read_tensors(self, index: _Index) -> dict[int, torch.Tensor]:
        """Return the tensors by their number. The owner of a replicated one sends it to the other holders."""
        replicated = divide(self._ranks.gather(self._holdings(index["sizes"])))
        tensors: dict[int, torch.Tensor] = {}
        uses = collections.defaultdict(list)
        for number, (source, *layout) in enumerate(index["tensors"]):
            if isinstance(source, bytes):
                tensors[number] = Layout(*layout).build(source)
            else:
                uses[source].append((number, Layout(*layout)))
        for key in sorted(uses):  # One order on all ranks rules out a deadlock.
            owner, holders = replicated.get(key, (self._ranks.rank, [self._ranks.rank]))
            is_own = owner == self._ranks.rank
            content = self._packs.read(key) if is_own else torch.empty(index["sizes"][key], dtype=torch.uint8, device="cpu")
            self._ranks.broadcast(content, owner, holders)
            tensors |= {number: layout.build(content) for number, layout in uses[key]}
        return tensors
