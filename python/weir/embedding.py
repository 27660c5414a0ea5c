"""Embedding tables on the parameter servers, for PyTorch models."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

import torch

from weir._task import rowhash

Lookup = tuple[torch.Tensor, torch.Tensor | None]
"""An embedding's input for a batch: the rows, and the padding mask if the column is a list."""

_supplied: ContextVar[Mapping[str, Lookup] | None] = ContextVar("weir_fed", default=None)
_records: ContextVar[Mapping[str, Sequence[Any]] | None] = ContextVar("weir_records", default=None)


class Embedding(torch.nn.Module):
    """An embedding of a categorical column, with one table row per distinct value.

    The table is stored on the parameter servers and grows with the data; no worker holds all of it. To run the model
    without a cluster, see `weir.records`.

    Example:
        self.city = weir.Embedding("city", 8)  # self.city() has the shape [records, 8]
        self.items = weir.Embedding("items", 32, length=50)  # self.items() has the shape [records, 50, 32]

    Args:
        category: An entry of the `split` step's `categories`, or the column that the entry reads.
        dimension: The size of each embedding vector.
        length: For a list column, the number of values to keep from the end of each list, in order. Shorter lists are
            padded with zeros on the left, and a missing value keeps its position; see `mask`.

    Raises:
        ValueError: `dimension` or `length` is less than 1.
    """

    def __init__(self, category: str, dimension: int, length: int | None = None) -> None:
        super().__init__()
        for argument, number in ("dimension", dimension), ("length", length):
            if number is not None and number < 1:
                raise ValueError(f"weir.Embedding({category!r}): {argument} must be at least 1, got {number}")
        self.category, self.dimension, self.length = category, dimension, length
        self.name = category
        self.rows: torch.nn.Parameter | None = None
        self._places: dict[int, int] = {}
        self._learned = False  # In a trained model, unknown values get a zero row.
        self._shared: dict[str, str] = {}  # In a trained model, the category whose rows each category with `as` uses.
        self._keeps_gaps = True

    def forward(self, *keys: object) -> torch.Tensor:
        """Return the embeddings of the current batch. Call the module without arguments."""
        if keys:
            raise TypeError(
                f"weir.Embedding({self.category!r}): forward() accepts no arguments, because IDs are read from a data column; "
                "name the column in the constructor"
            )
        return self._current_lookup()[0]

    def mask(self) -> torch.Tensor:
        """Return a boolean tensor of shape `[records, length]` that is true for values, and false for padding and missing values.

        Raises:
            TypeError: The embedding has no `length`.
        """
        if self.length is None:
            raise TypeError(f"weir.Embedding({self.category!r}): only list embeddings have a mask; set 'length' for a list column")
        mask = self._current_lookup()[1]
        assert mask is not None
        return mask > 0

    def extra_repr(self) -> str:
        return f"{self.category!r}, {self.dimension}" + (f", length={self.length}" if self.length else "")

    def _current_lookup(self) -> Lookup:
        if (supplied := _supplied.get()) is not None:
            return supplied[self.name]
        if (records := _records.get()) is None:
            raise RuntimeError(
                f"weir.Embedding({self.category!r}): no records to look up outside a training job; to run the model locally, "
                f"use `with weir.records({{{self._column()[0]!r}: [...]}}): model(x)`"
            )
        return self._look_up(records)

    def _column(self) -> tuple[str, str, str]:
        """Return the category's source column, its canonical expression and its list separator."""
        if "(" not in self.category:
            return self.category, f"each({self.category})" if self.length else self.category, "|"
        match = re.fullmatch(r'\s*each\(\s*([^(),]+?)\s*(?:,\s*"([^"\\]+)"\s*)?\)\s*', self.category)
        if not match or not self.length:
            raise ValueError(f"weir.Embedding({self.category!r}): this expression cannot be evaluated locally; use a column name")
        separator = match[2] or "|"
        return match[1], f"each({match[1]})" if separator == "|" else f'each({match[1]}, "{separator}")', separator

    def _look_up(self, records: Mapping[str, Sequence[Any]]) -> Lookup:
        column, category, separator = self._column()
        if self._learned and self.length and self.category == column:  # The split may specify another separator.
            category = next((name for name in self._shared if name.startswith(f"each({column},")), category)
            separator = category.split('"')[1] if '"' in category else separator
        category = self._shared.get(category, category)
        try:
            fields = records[column]
        except KeyError:
            raise KeyError(f"weir.Embedding({self.category!r}): weir.records has no column {column!r}") from None
        length = self.length or 1
        indices = torch.zeros(len(fields), length, dtype=torch.long)
        mask = torch.zeros(len(fields), length)
        for i, field in enumerate(fields):
            values = _values(field, separator) if self.length else [_to_string(field)]
            values = [value for value in values if value is not None or self._keeps_gaps or not self.length][-length:]
            for j, value in enumerate(values, length - len(values)):
                if value is not None or not self.length:  # A gap in a list is padding, and has no row.
                    indices[i, j], mask[i, j] = self._row_index(rowhash.key(category, value)), 1
        table = self._grow_table()
        lookup = table[indices] * mask[:, :, None]
        return (lookup, mask) if self.length else (lookup[:, 0], None)

    def load_rows(self, keys: Sequence[int], values: torch.Tensor, schema: Mapping[str, Any] | None = None) -> None:
        """Load the rows of a trained model, given the schema of its data. See `weir.load`."""
        if schema is not None:
            self._keeps_gaps = bool(schema.get("list_gaps"))
            for text in schema.get("categories") or []:
                if shared := re.fullmatch(r"\s*(?:\((.*)\)|(.*\)))\s+as\s+(.*?)\s*", text):
                    self._shared[shared[1] or shared[2]] = shared[3]
        self._places, self._learned = {key: index for index, key in enumerate(keys)}, True
        self.rows = torch.nn.Parameter(values[:, : self.dimension].clone())

    learned = load_rows  # The name in release d5192cf2.

    def _initial(self, key: int) -> list[float]:
        return [0.0] * self.dimension if self._learned else rowhash.initial(key, self.dimension, torch.initial_seed())

    def _row_index(self, key: int) -> int:
        return self._places.setdefault(key, len(self._places))

    def _grow_table(self) -> torch.Tensor:
        """Return the rows of all keys seen so far. New rows are initialized as in a job with the seed of `torch.manual_seed`."""
        before = 0 if self.rows is None else len(self.rows)
        new = [self._initial(key) for key in list(self._places)[before:]]
        if self.rows is None:
            self.rows = torch.nn.Parameter(torch.tensor(new).reshape(-1, self.dimension))
        elif new:
            self.rows.data = torch.cat([self.rows.data, torch.tensor(new)])
            self.rows.grad = None
        return self.rows


@contextmanager
def records(columns: Any) -> Iterator[None]:
    """Supply records to a model's embeddings, to run the model without a cluster.

    The rows are then stored in the model itself. A row is created when its value first appears, so pass all records
    through the model once before creating an optimizer. Rows get the same initial values as in a training job whose
    seed equals that of `torch.manual_seed`.

    Example:
        with weir.records({"items": ["tea|milk", "tea"]}):
            outputs = net(features)

    Args:
        columns: A dictionary of columns, a data frame or a list of dictionaries.
    """
    token = _records.set(to_columns(columns))
    try:
        yield
    finally:
        _records.reset(token)


def to_columns(table: Any) -> Mapping[str, Sequence[Any]]:
    """Return the columns of a data frame or a list of dictionaries, by name."""
    if isinstance(table, Sequence):
        return {name: [record.get(name) for record in table] for name in dict.fromkeys(name for record in table for name in record)}
    if hasattr(table, "columns"):
        return {str(name): table[name].tolist() for name in table.columns}
    columns: Mapping[str, Sequence[Any]] = table
    return columns


def embeddings(module: torch.nn.Module) -> dict[str, Embedding]:
    """Return a model's embeddings, sorted by name."""
    found = {name: part for name, part in module.named_modules() if isinstance(part, Embedding)}
    for name, part in found.items():
        part.name = name
    return dict(sorted(found.items()))


@contextmanager
def supply_rows(lookup: Mapping[str, Lookup]) -> Iterator[None]:
    """Supply rows to embeddings within the context, keyed as in `embeddings`. Weir's forward pass uses this."""
    token = _supplied.set(lookup)
    try:
        yield
    finally:
        _supplied.reset(token)


def _to_string(field: object) -> str | None:
    """Return a value as a string, or None if it is missing."""
    if field is None or field != field or (text := str(field).strip()) == "":
        return None
    return text


def _values(field: Any, separator: str) -> list[str | None]:
    """Return the items of a list, or of a delimited string, as strings. A missing item is None."""
    if isinstance(field, str):
        field = field.split(separator)
    elif not isinstance(field, Sequence) and not hasattr(field, "__array__"):
        field = [field]
    return [_to_string(value) for value in field]
