"""Recognize the weights of a running model in the files that a script has saved.

Names of parameters differ between a model and its files, so weights are identified by the shapes and values of a few tensors.
"""

from __future__ import annotations

import collections
import contextlib
import glob
import re
import warnings
import zlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import torch

from weir.reproducible import fingerprint

_SAMPLE_VALUES = 1024
_MAX_FILES = 100  # More files in one place are data.
_SUFFIXES = (".bin", ".ckpt", ".pt", ".pth", ".safetensors", ".tar")
_SHARD_NUMBER = re.compile(r"-\d+-of-\d+(?=\.)")

Shape = tuple[int, ...]
Weights = tuple[tuple[Shape, int], ...]  # the shapes and checksums of a few parameters


@dataclass
class SavedModel:
    """A file, or the shards of one, with tensors of the model's shapes."""

    name: str
    matches: frozenset[Weights]  # those of the known weights that it contains
    has_nan: bool


def of_optimizer(optimizer: torch.optim.Optimizer) -> Weights:
    """Return the fingerprint of an optimizer's parameters. It is empty if they are sharded or quantized."""
    parameters = [p for group in getattr(optimizer, "param_groups", ()) for p in group["params"] if p.requires_grad]
    return tuple((tuple(p.shape), _checksum(_sample(p))) for p in fingerprint.sample(parameters) if _is_readable(p))


def find_saved(directory: Path, outputs: Sequence[str], known: Collection[Weights]) -> list[SavedModel]:
    """Return the different models in a command's outputs.

    A model hides those in deeper directories, which are its checkpoints.
    """
    level = [directory / path for output in outputs for path in _expand(directory, output)]
    files = [path for path in level if path.is_file()]  # A file that is an output by itself can have any name.
    while level:
        level = sorted(entry for path in level if path.is_dir() for entry in path.iterdir() if not entry.name.startswith("."))
        files += [path for path in level if path.suffix in _SUFFIXES and path.is_file()]
        if len(files) > _MAX_FILES:
            return []
        if models := list(_read_models(directory, files, known)):
            models.sort(key=_preference)  # Among equal models, the preferred name remains.
            return sorted({(model.matches, model.has_nan): model for model in models}.values(), key=lambda model: model.name)
        level, files = [path for path in level if not path.is_symlink()], []
    return []


def select(models: Sequence[SavedModel]) -> SavedModel | None:
    """Return the model that the script has kept as its result, or None if the names do not show that."""
    highest = max(map(_preference, models))
    preferred = [model for model in models if _preference(model) == highest]
    return preferred[0] if len(preferred) == 1 else None


def _preference(model: SavedModel) -> int:
    """Rank a model above the others if it is named best, and below if it is named last. Its file's name comes first."""
    for part in reversed(Path(model.name.lower()).parts):
        words = re.findall(r"[a-z]+", part)
        if "best" in words:
            return 1
        if "last" in words or "latest" in words:
            return -1
    return 0


def _expand(directory: Path, output: str) -> list[str]:
    return [output] if (directory / output).exists() else glob.glob(output, root_dir=directory)  # noqa: PTH207 - it may be absolute


def _read_models(directory: Path, files: Sequence[Path], known: Collection[Weights]) -> Iterator[SavedModel]:
    layouts = {frozenset(shape for shape, _ in weights) for weights in known}
    shapes = {shape for layout in layouts for shape in layout}
    shards = collections.defaultdict(list)
    for path in files:
        shards[path.with_name(_SHARD_NUMBER.sub("", path.name))].append(path)
    for path, parts in shards.items():
        samples = [sample for part in parts for sample in _read_samples(part, shapes)]
        present = {shape for shape, _ in samples}
        if any(layout <= present for layout in layouts):
            checksums = {(shape, _checksum(values)) for shape, values in samples}
            matches = frozenset(weights for weights in known if checksums.issuperset(weights))
            name = str(path).removeprefix(f"{directory}/")
            yield SavedModel(name, matches, has_nan=any(bool(values.isnan().any()) for _, values in samples))


def _read_samples(path: Path, shapes: Collection[Shape]) -> list[tuple[Shape, torch.Tensor]]:
    with contextlib.suppress(Exception), warnings.catch_warnings():  # The file has another format, or would run code.
        warnings.simplefilter("ignore")
        return [(tuple(t.shape), _sample(t)) for t in _read_tensors(path) if _is_readable(t) and tuple(t.shape) in shapes]
    return []


def _read_tensors(path: Path) -> Iterator[torch.Tensor]:
    """Yield the tensors of a file, which is mapped into memory."""
    if path.suffix == ".safetensors":
        from safetensors import safe_open

        with safe_open(path, framework="pt") as file:
            yield from map(file.get_tensor, file.keys())
    else:
        yield from _tensors_in(torch.load(path, map_location="cpu", weights_only=True, mmap=True))


def _tensors_in(value: object) -> Iterator[torch.Tensor]:
    if isinstance(value, torch.Tensor):
        yield value
    elif isinstance(value, Mapping) and "param_groups" not in value:  # The state of an optimizer has the shapes of the weights.
        for item in value.values():
            yield from _tensors_in(item)
    elif isinstance(value, (list, tuple)):
        for item in value:
            yield from _tensors_in(item)


def _is_readable(tensor: torch.Tensor) -> bool:
    is_plain = type(tensor) in (torch.Tensor, torch.nn.Parameter) and tensor.layout == torch.strided and not tensor.is_meta
    return is_plain and tensor.is_floating_point() and tensor.numel() > 0 and fingerprint.has_memory(tensor)


def _sample(tensor: torch.Tensor) -> torch.Tensor:
    """Return evenly spaced values, because most rows of an embedding table may never change."""
    stride = (tensor.numel() // _SAMPLE_VALUES) | 1  # An odd stride visits all columns of most tables.
    return tensor.detach().reshape(-1)[::stride].to("cpu", torch.float32)


def _checksum(values: torch.Tensor) -> int:
    content = fingerprint.bytes_of(values)
    return zlib.crc32(fingerprint.memory(content))
