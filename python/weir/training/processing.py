"""A module's methods `prepare` and `finish`, which training, evaluation and serving all call through this file."""

from __future__ import annotations

import copy
import dataclasses
import inspect
import json
import re
import struct
import weakref
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeVar

import torch

from weir._task import messages
from weir.training import device, labels
from weir.training.errors import RecordError, UserError, brief

FEATURES = "features"  # the key of the numeric columns among the records

_finishing: weakref.WeakSet[torch.nn.Module] = weakref.WeakSet()


def methods_of(module: torch.nn.Module, *, has_raw: bool = False) -> tuple[bool, bool]:
    """Report whether a module has `prepare` and `finish`.

    Both are common names, so a method counts only if its parameters have the documented names, or if the module could
    not work without it. A `finish` that `forward` calls is part of `forward`, and must not be applied again.
    """

    def has(name: str, parameters: list[str], *, is_expected: bool) -> bool:
        method = getattr(module, name, None)
        return inspect.isroutine(method) and (is_expected or list(inspect.signature(method).parameters) == parameters)

    prepares = has("prepare", ["records", "training"], is_expected=has_raw)
    code = getattr(inspect.unwrap(module.forward), "__code__", None)
    return prepares, has("finish", ["outputs"], is_expected=prepares) and not (code and "finish" in code.co_names)


def enable_finish(module: torch.nn.Module) -> None:
    """Make `call` apply the module's `finish`."""
    _finishing.add(module)


def call(module: torch.nn.Module, inputs: torch.Tensor | Records) -> Any:
    """Run `prepare` if the inputs are records, then `forward`, then `finish` if it is enabled."""
    return finish(module, forward(module, device.put(inputs.prepare(module))) if isinstance(inputs, Records) else module(inputs))


def finish(module: Any, outputs: Any) -> Any:
    """Apply the module's `finish` if it is enabled."""
    if module in _finishing and not isinstance(outputs := module.finish(outputs), (torch.Tensor, dict)) and not labels.unlabeled:
        raise UserError(
            f"finish returned {type(outputs).__name__}; return a tensor of logits, from which Weir derives the loss and the label"
        )
    return outputs


def forward(module: Callable[..., Any], prepared: Any) -> Any:
    """Call a module with the result of its `prepare`."""
    if isinstance(prepared, Mapping):
        return module(**prepared)
    if isinstance(prepared, tuple):
        return module(*prepared)
    if isinstance(prepared, torch.Tensor):
        return module(prepared)
    raise UserError(f"prepare returned {type(prepared).__name__}; return a tensor, or a tuple or dictionary of arguments for forward")


@dataclasses.dataclass(frozen=True)
class Records:
    """A batch for `prepare`. It supports the operations that training applies to a tensor of features."""

    features: torch.Tensor
    raw: Mapping[str, Sequence[object]]
    positions: Sequence[int]  # the positions of the records in the worker's request
    is_sample: bool = False  # The sample is the first test of `prepare`, so the code may be at fault rather than a record.

    @staticmethod
    def of(features: torch.Tensor, columns: Sequence[messages.RawColumn], values: Sequence[bytes], *, is_sample: bool = False) -> Records:
        """Return the records with the given raw values, which are in row-major order."""
        raw: dict[str, Sequence[object]] = {}
        for index, column in enumerate(columns):
            own = values[index :: len(columns)]
            decode = _json if column["kind"] == "json" else _text
            raw[column["name"]] = own if column["kind"] == "file" else [decode(value, column["name"], i) for i, value in enumerate(own)]
        return Records(features, raw, range(len(features)), is_sample)

    def __len__(self) -> int:
        return len(self.positions)

    def __getitem__(self, index: slice | torch.Tensor) -> Records:
        rows = torch.arange(len(self))[index].tolist()
        raw = {name: [values[row] for row in rows] for name, values in self.raw.items()}
        return Records(self.features[index], raw, [self.positions[row] for row in rows], self.is_sample)

    def clone(self) -> Records:
        return dataclasses.replace(self, features=self.features.clone())

    def prepare(self, module: torch.nn.Module) -> Any:
        """Return the result of the module's `prepare`. If it fails, blame the first record for which it fails alone."""
        try:
            return self._prepare(module)
        except Exception as error:
            if device.is_mismatch(error):
                raise UserError(
                    f"prepare gets its records on the CPU, but the module's parameters and buffers are on {device.current} "
                    f"({brief(error)}); use them in forward, or call .cpu() on them in prepare"
                ) from error
            rows = range(len(self))
            if self.is_sample and len(set(self.positions)) > 1 and all(self._failure(module, row) for row in rows):
                raise UserError(f"prepare fails for every record of a test batch: {brief(error)}") from error
            for row in rows:
                if failure := self._failure(module, row):
                    raise RecordError(f"prepare failed: {brief(failure)}", self.positions[row]) from failure
            raise

    def _failure(self, module: torch.nn.Module, row: int) -> Exception | None:
        """Return the error that `prepare` raises for one record alone, if any."""
        try:
            self[row : row + 1]._prepare(module)
        except (ImportError, MemoryError, NameError, UserError):  # No record can cause these.
            raise
        except Exception as error:
            return error
        return None

    def _prepare(self, module: Any) -> Any:
        # prepare may modify a list or a dictionary, and may get the same record again, even in one batch.
        records: dict[str, Any] = {name: [copy.deepcopy(value) for value in values] for name, values in self.raw.items()}
        if self.features.shape[1]:
            records[FEATURES] = self.features.clone()  # The worker's memory must not be modified.
        try:
            return module.prepare(_Inputs(records), module.training)
        except _NoInput as error:
            raise UserError(_describe_missing(error.args[0], list(records))) from error


class _NoInput(KeyError):
    """A lookup in the records has failed, as opposed to one in a dictionary of the user."""


class _Inputs(dict[str, Any]):
    def __missing__(self, key: str) -> Any:
        raise _NoInput(key)


def _describe_missing(key: object, available: list[str]) -> str:
    fix = "if it is a text column, list it under 'text' in the split step, or in the setting 'split.text' of weir.train"
    if key == FEATURES:
        fix = "the data has no numeric columns"
    elif {"image", "file"} & {key, *available}:
        fix = "a directory of images provides 'image', and one of other files provides 'file'"
    return f"prepare reads records[{key!r}], but the records have only {available}; {fix}"


_Part = TypeVar("_Part", torch.Tensor, Records)


def doubled(part: _Part) -> _Part:
    """Return a tensor or records, followed by a copy."""
    return part[torch.arange(len(part)).repeat(2)] if isinstance(part, Records) else torch.cat([part, part])


def features_of(inputs: torch.Tensor | Records) -> torch.Tensor:
    return inputs.features if isinstance(inputs, Records) else inputs


def split_values(content: bytes) -> list[bytes]:
    """Split values that are each preceded by their length."""
    values, offset = [], 0
    while offset < len(content):
        (length,) = struct.unpack_from("<I", content, offset)
        values.append(content[offset + 4 : offset + 4 + length])
        offset += 4 + length
    return values


def is_equal(a: Any, b: Any) -> bool:
    """Report whether the tensors in two results of `prepare` are equal."""
    if isinstance(a, Mapping):
        return is_equal(list(a.values()), list(b.values()))
    if isinstance(a, (list, tuple)):
        return len(a) == len(b) and all(map(is_equal, a, b))
    return not isinstance(a, torch.Tensor) or (a.shape == b.shape and bool(((a == b) | (a != a)).all()))


def _json(value: bytes, column: str, record: int) -> object:
    try:
        return json.loads(value.decode()) if value else None
    except (ValueError, RecursionError) as error:
        fix = "in a CSV file, an argument or a tensor, write it as JSON text, with strings in double quotes"
        raise RecordError(f"the value of {column} is not valid JSON ({error}); {fix}", record) from None


def _text(value: bytes, column: str, record: int) -> str:
    try:
        text = value.decode()
    except UnicodeDecodeError:
        raise RecordError(f"the value of {column} is not valid UTF-8; convert the text to UTF-8", record) from None
    # A CSV reader has already replaced some line endings. Replacing all of them makes every format and request agree.
    return re.sub(r"\r+\n?", lambda end: "\n" if end[0].endswith("\n") else "\n" * len(end[0]), text)
