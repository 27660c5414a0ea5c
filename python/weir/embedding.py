"""Embedding tables on the parameter servers, for PyTorch models."""

from __future__ import annotations

import ast
import re
import warnings
import weakref
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

import torch

from weir._task import messages, rowhash
from weir._task.tableweight import Initializer, Requests, Weight

Lookup = tuple[torch.Tensor, torch.Tensor | None]
"""An embedding's input for a batch: the rows, and the padding mask if the column is a list."""

_supplied: ContextVar[Mapping[str, Lookup] | None] = ContextVar("weir_fed", default=None)
_records: ContextVar[Mapping[str, Sequence[Any]] | None] = ContextVar("weir_records", default=None)
_has_weights: ContextVar[bool] = ContextVar("weir_has_weights", default=True)
_unplaced: weakref.WeakSet[Embedding] = weakref.WeakSet()
"""The embeddings that have not yet run as a part of their model."""


class Embedding(torch.nn.Module):
    """An embedding of a categorical column, with one table row per distinct value.

    Each embedding has its own table, which is stored on the parameter servers and grows with the data; no worker holds
    all of it. To run the model without a cluster, see `weir.records`.

    While the model is constructed, the parameter `weight` stands for all rows. Initialize it with `uniform_`, `normal_`,
    `constant_` or `zeros_` of `torch.nn.init`, and freeze it with `requires_grad_(False)`. By default, rows are uniform
    within ±0.05.

    Example:
        self.city = weir.Embedding("city", 8)  # self.city() has the shape [records, 8]
        self.items = weir.Embedding("items", 32, length=50)  # self.items() has the shape [records, 50, 32]
        torch.nn.init.normal_(self.items.weight, std=0.01)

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
        # The weight's requests replace these when the construction ends.
        self._requests, self._frozen = Requests(), False
        self._variant = 0  # It tells apart the initial values of the embeddings of one category.
        _unplaced.add(self)
        self._is_separate = _has_weights.get()
        if self._is_separate:
            self._parameters["weight"] = Weight(dimension)  # Hooks that replace registered parameters must not see it.

    def __getattr__(self, name: str) -> Any:
        if name == "weight" and name not in self._parameters:
            raise AttributeError(
                f"weir.Embedding({self.category!r}): 'weight' exists only while the model is constructed, because no process holds "
                "the whole table; call the embedding to get the rows of a batch"
            )
        return super().__getattr__(name)

    def __setattr__(self, name: str, value: Any) -> None:
        weight = self._weight() if name == "weight" else None
        if weight is None:
            super().__setattr__(name, value)
        elif isinstance(value, Weight) and value is not weight:
            weight.requests.error = "it is given the weight of another embedding; to share rows, call one embedding twice, or use 'as'"
        else:
            weight.assign(value)
            weight.requires_grad_(getattr(value, "requires_grad", True))

    def __setstate__(self, state: dict[str, Any]) -> None:
        """Restore a pickled embedding, which may lack the attributes that later releases have added."""
        defaults = {"_requests": Requests(), "_frozen": False, "_variant": 0, "_is_separate": False}
        super().__setstate__(defaults | state)  # type: ignore[no-untyped-call]

    def _weight(self) -> Weight | None:
        weight = vars(self).get("_parameters", {}).get("weight")
        return weight if isinstance(weight, Weight) else None

    @contextmanager
    def _without_weight(self) -> Iterator[Weight | None]:
        """Hide the weight from PyTorch. It has no values to move, save or load."""
        if (weight := self._weight()) is not None:
            del self._parameters["weight"]
        try:
            yield weight
        finally:
            if weight is not None:
                self._parameters["weight"] = weight

    def _apply(self, fn: Callable[..., Any], recurse: bool = True) -> Any:
        with self._without_weight():
            return super()._apply(fn, recurse)  # type: ignore[no-untyped-call]

    def _save_to_state_dict(self, *args: Any, **kwargs: Any) -> None:
        with self._without_weight():
            super()._save_to_state_dict(*args, **kwargs)

    def _load_from_state_dict(self, state_dict: dict[str, Any], prefix: str, *args: Any, **kwargs: Any) -> None:
        with self._without_weight() as weight:
            if weight is not None and prefix + "weight" in state_dict:
                weight.assign(state_dict.pop(prefix + "weight"))
            super()._load_from_state_dict(state_dict, prefix, *args, **kwargs)

    def _settle(self) -> None:
        """End the construction: take over what has been asked of the weight, and remove it."""
        if (weight := self._weight()) is not None:
            self._requests, self._frozen = weight.final_requests(), not weight.requires_grad
            del self._parameters["weight"]

    def _check_variant(self) -> None:
        """Warn if the initial rows may depend on other embeddings of the model, which has not been called yet."""
        if self in _unplaced and not self._learned and sum(other.category == self.category for other in _unplaced) > 1:
            problem = (
                "its initial rows may differ from a training job's, because its column has other embeddings; call the whole model first"
            )
            warnings.warn(self._explain(problem), stacklevel=2)

    def _explain(self, problem: str) -> str:
        return f"embedding {self.name}: " + problem.format(name=self.name)

    def requires_grad_(self, requires_grad: bool = True) -> Embedding:
        """Freeze the rows, or let them be trained. In a training job, only the constructor can change that."""
        if _supplied.get() is not None and self._is_separate and requires_grad == self._frozen:
            raise RuntimeError(self._explain("it can be frozen or unfrozen only in the constructor; use a warm start to change that"))
        self._frozen = not requires_grad
        return super().requires_grad_(requires_grad)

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
        if self._weight() is not None:
            self._settle()
            if problem := self._requests.error or self._requests.ignored:
                raise ValueError(self._explain(problem))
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
        self._settle()
        if schema is not None:
            self._keeps_gaps = bool(schema.get("list_gaps"))
            for text in schema.get("categories") or []:
                if shared := re.fullmatch(r"\s*(?:\((.*)\)|(.*\)))\s+as\s+(.*?)\s*", text):
                    self._shared[shared[1] or shared[2]] = shared[3]
        self._places, self._learned = {key: index for index, key in enumerate(keys)}, True
        self.rows = torch.nn.Parameter(values[:, : self.dimension].clone(), not self._frozen)

    learned = load_rows  # The name in release d5192cf2.

    def _initial(self, key: int) -> list[float]:
        if self._learned:
            return [0.0] * self.dimension
        initializer = self._requests.initializer
        draw = rowhash.normal if initializer.distribution == "normal" else rowhash.uniform
        numbers = torch.tensor(draw(key, self.dimension, torch.initial_seed(), self._variant), dtype=torch.float32)
        values: list[float] = (numbers * initializer.scale + initializer.mean).tolist()
        return values

    def _row_index(self, key: int) -> int:
        return self._places.setdefault(key, len(self._places))

    def _grow_table(self) -> torch.Tensor:
        """Return the rows of all keys seen so far. New rows are initialized as in a job with the seed of `torch.manual_seed`."""
        before = 0 if self.rows is None else len(self.rows)
        new = [self._initial(key) for key in list(self._places)[before:]]
        if self.rows is None:
            self.rows = torch.nn.Parameter(torch.tensor(new).reshape(-1, self.dimension), not self._frozen)
        elif new:
            self.rows.data = torch.cat([self.rows.data, torch.tensor(new)])
            self.rows.grad = None
        return self.rows


@contextmanager
def records(columns: Any) -> Iterator[None]:
    """Supply records to a model's embeddings, to run the model without a cluster.

    The rows are then stored in the model itself. A row is created when its value first appears, so pass all records
    through the model once before creating an optimizer. Rows get the same initial values as in a training job whose
    seed equals that of `torch.manual_seed`, provided that the first call is one of the whole model.

    Until it has been trained, a model does not know which categories the `split` step declares with `as`, so each of its
    embeddings has separate rows. A model from `weir.load` shares them.

    Example:
        with weir.records({"items": ["tea|milk", "tea"]}):
            outputs = net(features)

    Args:
        columns: A dictionary of columns, a data frame or a list of dictionaries.
    """
    token = _records.set(to_columns(columns))
    seen: set[torch.nn.Module] = set()

    def number_variants(module: torch.nn.Module, _: object) -> None:
        """Give the embeddings of one category different initial values, in the order in which a training job does."""
        if module in seen:
            return
        seen.update(module.modules())
        if isinstance(module, Embedding):
            module._check_variant()
            return
        tables = sorted(embeddings(module).values(), key=lambda table: -table.dimension)
        for i, table in enumerate(tables):
            table._variant = sum(other.category == table.category for other in tables[:i])
            _unplaced.discard(table)

    try:
        with torch.nn.modules.module.register_module_forward_pre_hook(number_variants):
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
def constructing(*, separate_tables: bool) -> Iterator[None]:
    """Construct a module by the rules of its training job. Before edition 8, an embedding has no weight."""
    token = _has_weights.set(separate_tables)
    try:
        yield
    finally:
        _has_weights.reset(token)


def settle(module: torch.nn.Module) -> list[str]:
    """End the construction of a module's embeddings, and return the requests that cannot be honored."""
    problems = []
    for embedding in embeddings(module).values():
        embedding._settle()
        if embedding._requests.error:
            problems.append(embedding._explain(embedding._requests.error))
    return problems + [
        f"parameter {name} is the weight of an embedding, but no process holds the whole table; give the layer a weight of its own"
        for name, parameter in module.named_parameters()
        if isinstance(parameter, Weight)
    ]


def ignored_requests(tables: Mapping[str, Embedding]) -> list[str]:
    """Return what the constructor has asked of settled embeddings without effect."""
    return [table._explain(table._requests.ignored) for table in tables.values() if table._requests.ignored]


def describe(tables: Mapping[str, Embedding]) -> list[messages.Embedding]:
    """Return the description of settled embeddings for the worker."""
    described: list[messages.Embedding] = []
    for name, table in tables.items():
        described.append({"name": name, "category": table.category, "dimension": table.dimension, "length": table.length})
        if table._frozen:
            described[-1]["frozen"] = True
        if (initializer := table._requests.initializer) != Initializer():
            described[-1]["initializer"] = {"distribution": initializer.distribution, "mean": initializer.mean, "scale": initializer.scale}
    return described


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


def _split(text: str, separator: str) -> Sequence[Any]:
    """Return the items of a list that is written as a string: `3|17`, `[3, 17]`, `['a' 'b']` or `{3,17}`."""
    if text[:1] + text[-1:] not in ("[]", "{}") or not re.fullmatch(r"[^][{}]*", text[1:-1]):
        return text.split(separator if separator in text else "|")
    items: list[str | None] = []
    bare = r"[^\s,]+" if re.fullmatch(r"\[[-+.\de\s]*\]", text) else r"[^\s,][^,]*"  # Only numbers are separated by spaces alone.
    for item in re.findall(rf"""'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*"|{bare}""", text[1:-1]):
        if item[0] in "'\"" and item[1:].endswith(item[0]):
            items.append(ast.literal_eval(item))
        else:
            items.append(None if item.strip() in ("null", "NULL", "None", "nan", "NaN") else item)
    return items


def _values(field: Any, separator: str) -> list[str | None]:
    """Return the items of a list, or of a delimited string, as strings. A missing item is None."""
    if isinstance(field, str):
        field = _split(field.strip(), separator)
    elif not isinstance(field, Sequence) and not hasattr(field, "__array__"):
        field = [field]
    return [_to_string(value) for value in field]
