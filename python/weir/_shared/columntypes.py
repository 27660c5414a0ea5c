"""Infer CSV column types by the rules of Weir's reader. TestPythonColumnTypesMatchDataloader compares the two."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import pandas

MISSING = ["", "NA", "N/A", "#N/A", "<NA>", "NaN", "nan", "null", "NULL", "n/a", "#NA", "#N/A N/A", "-NaN", "-nan", "\\N"]
# These count as missing values only in numeric or boolean columns.
PLACEHOLDERS = ["None", "?", "-", ".", "na", "N/a", "n.a.", "N.A.", "none", "Null", "--", "\N{EN DASH}", "\N{EM DASH}"]
PLACEHOLDERS += ["#DIV/0!", "#VALUE!", "#REF!", "#NAME?", "#NUM!", "#NULL!", "#SPILL!", "#CALC!"]

_BOOLEANS = ["true", "True", "TRUE", "false", "False", "FALSE"]
# Unlike the Go reader, this does not parse 2024_01 as a number, because it is more likely an identifier.
_NUMBER = r"[+-]?(?:(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?|inf)"
_CODE = r"[+-]?0[0-9]+"


def read_csv(read: Callable[..., pandas.DataFrame]) -> pandas.DataFrame:
    """Read a file as strings to infer its types, then again with those types. `read` accepts `pandas.read_csv` options."""
    types, markers, numbers = {}, {}, []
    for name, column in read(dtype=str, na_filter=False).items():
        raw = column.dropna().drop_duplicates()
        values = raw.str.strip()
        missing = values.isin(MISSING + PLACEHOLDERS)
        present = values[~missing]
        are_numbers = present.str.fullmatch(_NUMBER).all() and not present.str.fullmatch(_CODE).any()
        if present.empty or not (are_numbers or present.isin(_BOOLEANS).all()):
            missing = values.isin(MISSING)
            if not missing.all():
                types[name] = str
        elif are_numbers:
            numbers.append(name)
        markers[name] = ["", *raw[missing]]
    frame = read(dtype=types, na_values=markers, keep_default_na=False)
    for name in numbers:
        if frame[name].dtype.kind not in "iuf":  # pandas cannot parse integers >= 2**63 in a column with missing values.
            frame[name] = frame[name].mask(frame[name].isin(markers[name])).astype(float)
    return frame
