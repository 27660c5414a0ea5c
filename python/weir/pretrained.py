"""Load a trained model into PyTorch from the files that `weir model pull` downloads."""

from __future__ import annotations

import functools
import hashlib
import json
import mmap
import os
import sys
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar, cast

import torch

from weir._task import messages
from weir.embedding import embeddings, to_columns

ModuleT = TypeVar("ModuleT", bound=torch.nn.Module)

_SEPARATE_TABLES = 8
"""The edition from which each embedding has its own table."""


def load(kind: type[ModuleT], folder: str | os.PathLike[str]) -> ModuleT:
    """Instantiate a module with its trained weights and the constructor arguments and seed of its training job.

    It warns if a tensor, a number or a list of numbers outside `state_dict` has other values than in training. It does
    not replay the model's verification records, which stay in the cluster.

    Training and serving run with `PYTHONHASHSEED=0`, on which the `hash` of a string and the order of a set depend. It
    warns if the module's own code uses `hash`, and Python was started without that setting.

    Example:
        net = weir.load(Net, "sessions-1")  # after: weir model pull sessions
        with weir.records(table):  # for embeddings
            outputs = net(weir.features("sessions-1", table))

    Args:
        kind: The class that was trained.
        folder: The directory that `weir model pull` wrote.

    Returns:
        The module in evaluation mode. Unless it returns its own loss, it computes the served model's predictions, as logits.

    Raises:
        FileNotFoundError: The directory contains no model.
        ValueError: The model is not a PyTorch module, or its weights do not match the class.
    """
    from weir.training import base
    from weir.training.load import build

    model = _read_model_json(folder)
    spec, schema = model["spec"], model["schema"]
    if not spec.get("class"):
        raise ValueError(
            f"{folder}: the model uses Weir's built-in layers, not a PyTorch class; see docs/guides/models.md for how to read it"
        )
    derived = {"inputs": len(schema.get("features") or [])}
    if catalog := spec.get("catalog"):
        derived["item_inputs"] = len(catalog.get("numbers") or [])
        schema["categories"] += catalog.get("categories") or []
    elif not schema.get("unlabeled"):
        derived["outputs"] = len(schema.get("tasks") or schema.get("classes") or [0])
    separate_tables = schema.get("edition", 1) >= _SEPARATE_TABLES
    construct = functools.partial(
        build, kind, spec.get("arguments") or {}, derived, spec.get("constructor_seed", 0), separate_tables=separate_tables
    )
    if spec.get("layout", {}).get("stages"):
        pipeline = _load_pipeline(construct, Path(folder), spec["layout"].get("base"))
        _check_hidden_state(pipeline, spec)
        return cast("ModuleT", pipeline)
    module = cast("ModuleT", construct())
    _check_hidden_state(module, spec)
    tensors = base.views(bytearray((Path(folder) / "weights.safetensors").read_bytes()))
    if stored := spec.get("layout", {}).get("base"):
        _verify_base(Path(folder), stored["digest"])
        content = bytearray((Path(folder) / "base.safetensors").read_bytes())
        frozen = base.Frozen(module, subclasses=bool(base.formats(content)))
        if problem := frozen.difference(content):
            raise ValueError(f"{kind.__name__}: does not match the trained model; frozen tensor {problem}")
        if frozen.formats:  # load_state_dict does not know the parts of a quantized parameter.
            for name, part in base.views(content).items():
                frozen.tensors[name].data.copy_(part)
        else:
            tensors |= base.views(content)
    for row_files in filter(None, [model.get("row_files"), *model.get("further_row_files", [])]):
        tensors |= _read_row_files(folder, row_files)
    _load_tables(module, tensors, model)
    expected = module.state_dict()
    if mismatched := [name for name, tensor in tensors.items() if name not in expected or expected[name].shape != tensor.shape]:
        raise ValueError(f"{kind.__name__}: does not match the trained model; tensor {mismatched[0]} is missing or has a different shape")
    module.load_state_dict(tensors, strict=False)
    module.eval()
    return module


def _check_hidden_state(module: torch.nn.Module, spec: dict[str, Any]) -> None:
    """Warn of values that the files lack and the constructor does not reproduce. The module may not use them, so this is no error."""
    from weir.training.hidden import HiddenState

    hidden = HiddenState(module)
    trained = cast(messages.HiddenState, spec.get("layout", {}).get("hidden") or {})
    if sys.flags.hash_randomization and hidden.uses_hash():
        warnings.warn(
            f"{type(module).__name__}: its code uses hash(), which gives other values for strings than in training, so the outputs "
            "may be wrong; start Python with PYTHONHASHSEED=0",
            stacklevel=3,
        )
    if names := [*hidden.differences(trained), *filter(None, [trained.get("first_call")])]:
        warnings.warn(
            f"{type(module).__name__}: {names[0]} is not in state_dict and does not get the values that it had in training, so the "
            "outputs may be wrong; register it as a buffer in the constructor, and train again",
            stacklevel=3,
        )


def _verify_base(folder: Path, digest: str) -> None:
    found = hashlib.sha256()
    with (folder / "base.safetensors").open("rb") as file:
        while piece := file.read(1 << 20):
            found.update(piece)
    if found.hexdigest() != digest:
        raise ValueError(f"{folder}: base.safetensors does not belong to this model; download it again with 'weir model pull'")


def _map(path: Path) -> mmap.mmap:
    with path.open("rb") as file:
        return mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY)


def _load_pipeline(construct: Callable[[], torch.nn.Module], folder: Path, frozen: dict[str, Any] | None) -> torch.nn.Module:
    """Build a module whose parameters are a private mapping of its files, so that it need not fit in memory."""
    from weir.training import base, stages

    module, parts = stages.build(construct)
    stored = base.views(_map(folder / "weights.safetensors"))
    if frozen:
        _verify_base(folder, frozen["digest"])
        stored |= base.views(_map(folder / "base.safetensors"))
    tensors = {name: tensor for stage in parts for name, tensor in stage.tensors.items()}
    for name in sorted(stored.keys() | tensors.keys()):
        if name not in stored or name not in tensors or stored[name].shape != tensors[name].shape:
            raise ValueError(
                f"{type(module).__name__}: does not match the trained model; tensor {name} is missing or has a different shape"
            )
        tensors[name].data = stored[name].to(tensors[name].dtype)

    def forward(*arguments: Any, **keywords: Any) -> Any:
        return functools.reduce(lambda value, stage: stage.call(value), parts, keywords or arguments)

    vars(module)["forward"] = forward  # forward must match the computation that is trained and served.
    return module.eval()


def features(folder: str | os.PathLike[str], table: Any) -> torch.Tensor:
    """Preprocess records into the numeric features that a trained model expects.

    Args:
        folder: The directory that `weir model pull` wrote.
        table: A data frame or a list of dictionaries.

    Returns:
        A tensor of shape `[records, inputs]`.

    Raises:
        FileNotFoundError: The directory contains no model.
    """
    columns, schema = to_columns(table), _read_model_json(folder)["schema"]
    rows = len(next(iter(columns.values()), ()))
    numbers, raw = [], torch.zeros(rows)
    for feature in schema.get("features") or []:
        if feature.get("indicator"):  # the missing-value indicator of the previous column
            numbers.append(raw.isnan().float())
            continue
        raw = torch.tensor([float("nan") if value is None or value == "" else _number(value) for value in columns[feature["name"]]])
        value = raw.nan_to_num(feature["missing"]) if "missing" in feature else raw
        value = value.clamp(*feature["clip"]) if "clip" in feature else value
        numbers.append((value - feature.get("offset", 0.0)) * feature["scale"])
    return torch.stack(numbers, 1) if numbers else torch.zeros(rows, 0)


def _number(value: Any) -> float:
    """Convert a value to a number as training does. Durations become seconds."""
    return float(value.total_seconds() if hasattr(value, "total_seconds") else value)


def _read_model_json(folder: str | os.PathLike[str]) -> dict[str, Any]:
    path = Path(folder) / "model.json"
    if not path.is_file():
        raise FileNotFoundError(f"{folder}: no model files found; download them with 'weir model pull NAME'")
    model: dict[str, Any] = json.loads(path.read_text("utf-8"))
    return model


def _table_name(index: int) -> str:
    return f"categories.{index}" if index else "categories"


def _load_tables(module: torch.nn.Module, tensors: dict[str, torch.Tensor], model: dict[str, Any]) -> None:
    """Move the rows of each table from `tensors` to the embeddings that read it."""
    indices = {stored["name"]: stored.get("table", 0) for stored in model["spec"].get("layout", {}).get("embeddings", [])}
    tables = {}
    for index in set(indices.values()):
        keys, rows = (tensors.pop(f"{_table_name(index)}/{part}") for part in ("keys", "rows"))
        tables[index] = [key & 2**64 - 1 for key in keys.tolist()], rows
    for name, embedding in embeddings(module).items():
        if name not in indices and len(tables) > 1:
            raise ValueError(f"{type(module).__name__}: does not match the trained model, which has no embedding {name}")
        if tables:
            embedding.load_rows(*tables[indices.get(name, 0)], model["schema"])


def _read_row_files(folder: str | os.PathLike[str], table: dict[str, Any]) -> dict[str, torch.Tensor]:
    """Return the keys and the float32 rows of an embedding table that is stored in row files."""
    from weir.training import base

    keys, rows, index = [], [], table.get("index", 0)
    for number, file in enumerate(table["files"]):
        name = f"rows-{index}-{number:05d}.safetensors" if index else f"rows-{number:05d}.safetensors"
        content = bytearray((Path(folder) / name).read_bytes())
        if hashlib.sha256(content).hexdigest() != file["sha256"]:
            raise ValueError(f"{folder}: {name} does not belong to this model; download it again with 'weir model pull'")
        tensors = base.views(content)
        keys.append(tensors["categories/keys"].clone())
        rows.append(tensors["categories/rows"].float())
    return {f"{_table_name(index)}/keys": torch.cat(keys), f"{_table_name(index)}/rows": torch.cat(rows)}
