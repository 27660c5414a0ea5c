"""Turn a configuration into named JSON values. It runs none of the script's code, and resolves no interpolation."""

from __future__ import annotations

import argparse
import dataclasses
import enum
import math
import os
import sys
from collections.abc import Iterator, Mapping
from pathlib import PurePath
from typing import Any

from weir.reproducible import agent
from weir.reproducible.parameters import redaction

_MAX_DEPTH, _MAX_NODES, _MAX_LENGTH, _MAX_ITEMS = 6, 10_000, 1000, 100

Scalar = bool | int | float | str
Path = tuple[str, ...]


def flatten(configuration: Mapping[str, object]) -> dict[str, Scalar | list[Scalar]]:
    """Return the values by names such as "optimizer.lr". It omits None, credentials, and objects such as models."""
    leaves = list(_Walk().visit((), dict(configuration)))
    # All names come first, because a credential may also appear in an earlier value.
    public = [(path, value) for path, value in leaves if not any([redaction.withholds(path, item) for item in _items(value)])]
    values: dict[str, Scalar | list[Scalar]] = {}
    for path, value in public:
        name = ".".join(path)
        items = [_clean(item) for item in _items(value)]
        kept = [item for item in items if item is not None]
        if len(kept) == len(items) and redaction.clean(name) == name:
            values[name] = kept if isinstance(value, list) else kept[0]
    return values


def _items(value: Scalar | list[Scalar]) -> list[Scalar]:
    return value if isinstance(value, list) else [value]


def _clean(value: Scalar) -> Scalar | None:
    if not isinstance(value, str):
        return value
    if len(value) > _MAX_LENGTH:
        return None
    # These paths differ in every run.
    if checkpoints := os.environ.get("WEIR_CHECKPOINTS"):
        value = value.replace(checkpoints, "$WEIR_CHECKPOINTS")
    for directory in agent.directory(), agent.directory().parent:
        if value == str(directory) or value.startswith(f"{directory}/"):
            value = os.path.relpath(value, agent.directory())
    return redaction.clean(value)


class _Walk:
    def __init__(self) -> None:
        self._remaining = _MAX_NODES

    def visit(self, path: Path, value: Any) -> Iterator[tuple[Path, Scalar | list[Scalar]]]:
        self._remaining -= 1
        if self._remaining < 0 or len(path) > _MAX_DEPTH:
            return
        value = _container(value)
        if isinstance(value, dict):
            for key, item in list(dict.items(value)):
                if isinstance(key, (str, int)):
                    yield from self.visit((*path, str(key)), item)
        elif isinstance(value, (list, tuple)):
            if len(value) > _MAX_ITEMS:
                return
            scalars = [scalar for scalar in map(_scalar, value) if scalar is not None]
            if len(scalars) == len(value):
                yield path, scalars
                return
            for index, item in enumerate(value):
                yield from self.visit((*path, str(index)), item)
        elif (scalar := _scalar(value)) is not None:
            yield path, scalar


def _container(value: Any) -> Any:
    """Return the fields of a configuration object as a dict or a list, and any other value as it is."""
    omegaconf = sys.modules.get("omegaconf")
    if omegaconf and omegaconf.OmegaConf.is_config(value):
        return omegaconf.OmegaConf.to_container(value, resolve=False)
    if isinstance(value, argparse.Namespace):
        return vars(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return fields_of(value)
    return value


def fields_of(instance: Any) -> dict[str, object]:
    """Return the public fields of a dataclass."""
    return {field.name: getattr(instance, field.name, None) for field in dataclasses.fields(instance) if not field.name.startswith("_")}


def _scalar(value: Any) -> Scalar | None:
    numpy = sys.modules.get("numpy")
    if isinstance(value, enum.Enum):
        value = value.value if isinstance(value.value, str) else value.name
    elif numpy and isinstance(value, numpy.generic):
        value = value.item()
    if isinstance(value, float) and not math.isfinite(value):
        return str(value)
    if isinstance(value, (bool, int, float, str)):
        return value
    if isinstance(value, type):
        return value.__name__
    is_torch_name = type(value).__module__ == "torch" and type(value).__name__ in ("dtype", "device")
    return str(value) if isinstance(value, PurePath) or is_torch_name else None
