"""Check that a served pipeline predicts a record as the fitted model does, whatever else is in the batch."""

from __future__ import annotations

import json
import zlib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
from sklearn.base import BaseEstimator, RegressorMixin
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer
from weir import fitted
from weir.runtime import Refusal
from weir.runtime.sklearn import Pipeline

NAN = float("nan")


class Fingerprint(RegressorMixin, BaseEstimator):
    """Predicts a hash of everything that a step can see of a record: its values and their types."""

    def fit(self, _table: Any, _target: Any) -> Fingerprint:
        self.fitted_ = True
        return self

    def predict(self, table: Any) -> Any:
        views = [table.tolist()] if isinstance(table, np.ndarray) else [view for name in table for view in self.views(table[name])]
        return np.array([zlib.crc32(repr(record).encode()) for record in zip(*views, strict=True)], float)

    @staticmethod
    def views(column: Any) -> list[Any]:
        codes = [column.cat.codes.tolist()] if column.dtype == "category" else []
        return [[str(column.dtype)] * len(column), column.tolist(), np.asarray(column).tolist(), *codes]


class Centered(Fingerprint):
    """Combines the records of a batch."""

    def predict(self, table: Any) -> Any:
        return (table.x - table.x.mean()).to_numpy(float)


@dataclass
class Case:
    """A column. `usual` are training values, and `unusual` pairs a value of a request with the series that the model must get."""

    dtype: Any
    usual: list[Any]
    unusual: list[tuple[Any, Any]]

    def records(self) -> list[tuple[Any, Any]]:
        series = [pd.Series([value], dtype=self.dtype) for value in self.usual]
        return [(value if isinstance(value, str) else float(value), one) for value, one in zip(self.usual, series, strict=True)] + [
            (sent, want if isinstance(want, pd.Series) else pd.Series([want], dtype=self.dtype)) for sent, want in self.unusual
        ]


def floats(*values: float) -> list[tuple[Any, Any]]:
    return [(value, pd.Series([value], dtype=float)) for value in values]


def categories(known: list[Any], missing: Any, *unseen: Any) -> Case:
    extended = [(value, pd.Series(pd.Categorical([value], [*known, value], ordered=True))) for value in unseen]
    return Case(pd.CategoricalDtype(known, ordered=True), known, [(missing, None), *extended])


def times(unit: str, zone: str | None, fraction: str) -> Case:
    def utc(text: str) -> Any:
        return pd.Timestamp(text, tz="UTC").tz_convert(zone)

    unusual = [
        ("", None),
        ("2026-03-11T08:00:00.123456789", pd.Timestamp("2026-03-11T08:00:00" + fraction, tz=zone)),
        ("2026-03-11T08:00:00+05:00", utc("2026-03-11T03:00:00")),
        ("2026-07-11", pd.Timestamp("2026-07-11", tz=zone)),
        ("2026-10-25T02:30:00Z", utc("2026-10-25T02:30:00")),
        *([("2500-01-01", utc("2500-01-01"))] if unit != "ns" and not zone and pd.__version__ >= "3" else []),
    ]
    offset = "+01:00" if zone else ""
    return Case(f"datetime64[{unit}{', ' + zone if zone else ''}]", [f"2026-03-0{day}T12:00:00{offset}" for day in (1, 2)], unusual)


CASES = {
    "int64": Case("int64", [7, 105], floats(NAN, 2.5, 1e30, np.inf)),
    "uint8": Case("uint8", [0, 255], floats(NAN, -1, 256)),
    "bool": Case("bool", [True, False], floats(NAN, 2, 0.5)),
    "float32": Case("float32", [0.1, 3], [(NAN, NAN)]),
    "Int16": Case("Int16", [7, 105], [(NAN, None), *floats(2.5, 40000)]),
    "boolean": Case("boolean", [True, False], [(NAN, None), *floats(2)]),
    "Float64": Case("Float64", [0.1, 3], [(NAN, None)]),
    "object": Case(object, ["a", "7"], [("", NAN), ("new", "new")]),
    "string": Case("string", ["a", "7"], [("", None), ("new", "new")]),
    "integer categories": categories([105, 7], NAN, 3, 4, 2.5),
    "boolean categories": categories([False, True], NAN),
    "string categories": categories(["b", "a"], "", "c", "d"),
    "seconds": times("s", None, ""),
    "milliseconds": times("ms", "Europe/Berlin", ".123"),
    "microseconds": times("us", None, ".123456"),
    "nanoseconds": times("ns", "Europe/Berlin", ".123456789"),
}


def serve(model: Any, table: Any, directory: Path) -> Pipeline:
    return Pipeline(fitted.save(model, directory, [table]), {})


def predict(served: Pipeline, records: list[list[Any]]) -> list[float]:
    kinds = [object if column["datatype"] == "BYTES" else float for column in served.manifest["columns"]]
    sent = [np.array(values, kind)[:, None] for values, kind in zip(zip(*records, strict=True), kinds, strict=True)]
    return list(served.run(sent)[0][:, 0])


def check(names: list[str], random: np.random.Generator, directory: Path) -> None:
    table = pd.DataFrame({name: pd.Series(CASES[name].usual * 4, dtype=CASES[name].dtype) for name in names})
    model = make_pipeline(FunctionTransformer(), Fingerprint()).fit(table, np.zeros(len(table)))
    served = serve(model, table, directory)
    assert not served.manifest["coupled"], names
    pools = [CASES[name].records() for name in names]
    records = [[value] for value in pools[0]] if len(pools) == 1 else [[p[random.integers(len(p))] for p in pools] for _ in range(12)]
    sent = [[value for value, _ in record] for record in records]
    want = [model.predict(pd.DataFrame({name: one for name, (_, one) in zip(names, record, strict=True)}))[0] for record in records]
    alone = [[i] for i in range(len(sent))]
    for batch in [*alone, *(random.integers(len(sent), size=random.integers(2, 12)) for _ in range(6))]:
        wrong = [sent[i] for i, got in zip(batch, predict(served, [sent[i] for i in batch]), strict=True) if got != want[i]]
        assert not wrong, f"{names}: wrong predictions for {wrong} in {[sent[i] for i in batch]}"


def test_a_record_is_predicted_alike_in_any_batch(tmp_path):
    random = np.random.default_rng(1)
    mixed = [random.choice(list(CASES), 3, replace=False).tolist() for _ in range(6)]
    for i, names in enumerate([*([name] for name in CASES), *mixed]):
        check(names, random, tmp_path / str(i))

    # A stored model has only the fields that every release reads, unless it needs more.
    for name, is_strict in (("int64", False), ("Int16", True)):
        (column,) = json.loads((tmp_path / str(list(CASES).index(name)) / "sklearn.json").read_text())["columns"]
        assert ("strict" in column) == is_strict, column

    table = pd.DataFrame({"x": [1, 2, 3, 6]})
    served = serve(make_pipeline(FunctionTransformer(), Centered()).fit(table, table.x), table, tmp_path / "coupled")
    assert predict(served, [[1], [2.5]]) == [-0.75, 0.75], "the batch of a coupled model was split"

    model = make_pipeline(FunctionTransformer(), Fingerprint()).fit(table.to_numpy(), table.x)
    served = Pipeline(fitted.save(model, tmp_path / "array", [table], ["x"]), {})
    assert predict(served, [[NAN], [2]]) == [*model.predict(np.array([[NAN]])), *model.predict(np.array([[2]]))], "array"

    for name, value in (("seconds", "noon"), ("milliseconds", "2026-10-25T02:30:00"), ("int64", 2**53 + 1)):
        with pytest.raises(Refusal):
            predict(Pipeline(tmp_path / str(list(CASES).index(name)), {}), [[value]])
