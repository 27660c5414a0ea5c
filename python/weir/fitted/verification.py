"""Compare predictions, and write the verification records that Weir replays whenever it loads a model. Start with `write`."""

from __future__ import annotations

import json
import math
from pathlib import Path
from typing import Any

import numpy as np

from weir.fitted.inputs import Records
from weir.kinds import class_name

# As in inference/imported/records.go and model/foreign/verification.go.
RECORDS_FILE, MAX_RECORDS, MAX_BYTES = "weir-records.json", 16, 4 << 20
# How far a conversion may be off, in standard deviations of the predictions. It is half of the documented 1e-5, because
# the built-in runtime rounds differently from onnxruntime, which is used here.
TOLERANCE = 5e-6


def share_different(got: list[Any], want: list[Any], tolerance: float) -> float:
    """Return the share of records with another label, or with a value that is off by more than `tolerance` deviations."""
    if got[-1].shape != want[-1].shape:
        return 1
    deviations = np.ma.masked_invalid(want[-1]).std(axis=0).filled(0)
    same = np.isclose(got[-1], want[-1], 1e-12, tolerance * deviations, equal_nan=True).all(axis=1)
    if len(want) > 1:  # ONNX has no Boolean labels.
        codes = {"false": "0", "true": "1"}
        same &= [codes.get(a, a) == codes.get(b, b) for a, b in zip(map(class_name, got[0].ravel()), want[0], strict=True)]
    return float(1 - same.mean())


def choose(records: Records, usable: Any = True) -> Any:
    """Return the rows of the verification records, among those that are `usable`.

    Half of them are those most likely to differ in another environment: with non-ASCII strings, with missing values, and
    with the extreme predictions. The others are random, since the records are shuffled.
    """
    usable = usable & np.isfinite(records.want[-1]).all(axis=1)
    foreign, missing = [], []
    for values in records.sent:
        if values.dtype == object:
            foreign.append(np.array([not value.isascii() for value in values]))
            missing.append(values == "")
        else:
            usable = usable & ~np.isinf(values)  # JSON has no infinity.
            missing.append(np.isnan(values))
    rows = np.flatnonzero(usable)
    if not len(rows):
        return rows
    unusual = [row for marked in (*foreign, *missing) for row in rows[marked[rows]][:1]]
    predictions = records.want[-1][rows, -1]
    chosen = [rows[predictions.argmin()], rows[predictions.argmax()], *dict.fromkeys(unusual)][: MAX_RECORDS // 2]
    return np.array([*dict.fromkeys([*chosen, *rows[:MAX_RECORDS]])][:MAX_RECORDS])


def write(directory: Path, model: Any, records: Records, rows: Any, sparse: list[Any] | None = None) -> None:
    """Write some records with their predictions. `sparse` has the outputs for these rows if zero means missing."""
    classes = {class_name(value): i for i, value in enumerate(getattr(model, "classes_", ()))}

    def result(outputs: list[Any], row: int) -> dict[str, Any]:
        return {"prediction": outputs[-1][row].tolist()} | ({"class": classes[outputs[0][row]]} if len(outputs) > 1 else {})

    lines = []
    for i, row in enumerate(rows):
        record = {"inputs": [_value(values[row]) for values in records.sent]} | result(records.want, row)
        if sparse and np.isfinite(sparse[-1][i]).all():
            record["zero_as_missing"] = result(sparse, i)
        lines.append(json.dumps(record))
    while lines and len(content := '{"records": [\n' + ",\n".join(lines) + "\n]}\n") > MAX_BYTES:
        lines.pop()
    if lines:
        (directory / RECORDS_FILE).write_text(content, "utf-8")


def _value(value: Any) -> Any:
    """Return a value for JSON. A whole number is an integer, since the input may be a category or have an integer type."""
    if isinstance(value, str):
        return value
    if math.isnan(value):
        return None
    return int(value) if value == int(value) and abs(value) < 2**63 and str(value) != "-0.0" else float(value)
