"""Usage: compare.py DIRECTORY. Compares what Weir has made of the files of generate.py with what other tools read.

SEED.json has the columns as Weir decodes them, and SEED.copy is the file that Weir has written again.
"""

import base64
import collections
import datetime
import json
import math
import re
import sys
import uuid
from pathlib import Path

import duckdb
import numpy
import polars
import pyarrow as pa
import pyarrow.parquet as pq

DECIMALS = {"s": 0, "ms": 3, "us": 6, "ns": 9}
counts = collections.Counter()


class Number(str):
    """The digits of a JSON number."""


def date_text(days):
    cycles, rest = divmod(days, 146097)  # The calendar repeats after 400 years.
    day = datetime.date(1970, 1, 1) + datetime.timedelta(rest)
    year = day.year + 400 * cycles
    return f"{'-' * (year < 0)}{abs(year):04}-{day.month:02}-{day.day:02}"


def time_text(units, decimals):
    seconds, fraction = divmod(units, 10**decimals)
    return f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}" + f".{fraction:0{decimals}}".rstrip("0").rstrip(".")


def temporal_value(units, kind):
    if pa.types.is_duration(kind):
        return units
    if pa.types.is_date(kind):
        return date_text(units)
    if pa.types.is_time(kind):
        return time_text(units, DECIMALS[kind.unit])
    days, rest = divmod(units, 86400 * 10 ** DECIMALS[kind.unit])
    return ("{}T{}Z" if kind.tz else "{} {}").format(date_text(days), time_text(rest, DECIMALS[kind.unit]))


def is_list(kind):
    return pa.types.is_list(kind) or pa.types.is_large_list(kind) or pa.types.is_fixed_size_list(kind)


def value_of(scalar):
    """Converts an Arrow value without the limits of Python's times. Structs and maps become tuples of pairs."""
    kind = scalar.type
    if not scalar.is_valid:
        return None
    if pa.types.is_map(kind):
        return tuple((key_text(value_of(entry[0])), value_of(entry[1])) for entry in scalar.values)
    if pa.types.is_struct(kind):
        return tuple((name, value_of(value)) for name, value in scalar.items())
    if is_list(kind):
        return [value_of(element) for element in scalar.values]
    if pa.types.is_temporal(kind):
        return temporal_value(scalar.value, kind)
    value = scalar.as_py()
    if pa.types.is_decimal(kind):
        return Number(f"{value:f}")
    if pa.types.is_floating(kind):
        return numpy.float64(value) if kind.bit_width == 64 else numpy.float32(value)
    return str(value) if isinstance(value, uuid.UUID) else value


def key_text(key):
    return key if isinstance(key, str) else json.dumps(key, separators=(",", ":"))


def matches_json(got, want):
    if isinstance(want, list | tuple):
        return type(got) is type(want) and len(got) == len(want) and all(map(matches_json, got, want))
    if isinstance(want, numpy.floating):
        return isinstance(got, Number) and repr(type(want)(got)) == repr(want)
    if isinstance(want, bytes):
        return got == base64.b64encode(want).decode()
    if isinstance(want, Number):
        return isinstance(got, Number | int) and str(got) == want
    return type(got) is type(want) and got == want


def matches_string(got, want):
    """A string has no null and no NaN, and joins lists."""
    if isinstance(want, list):
        if all(isinstance(element, str | None) for element in want):
            return got == "|".join(element or "" for element in want)
        return got.count("|") == len(want) - 1 and all(map(matches_string, got.split("|"), want))
    if want is None or want != want:
        return got == ""
    if isinstance(want, numpy.floating):
        return got != "" and type(want)(got) == want
    return got == (want if isinstance(want, str) else json.dumps(want))


def compare_values(subject, got, want, matches):
    assert len(got) == len(want), f"{subject}: got {len(got)} values, want {len(want)}"
    for row, pair in enumerate(zip(got, want, strict=True)):
        assert matches(*pair), f"{subject}, row {row}: got {pair[0]!r:.200}, want {pair[1]!r:.200}"


def compare_decoded(name, column, want, decoded):
    subject = f"column {name} of {column.type}"
    parsed = [json.loads(text or "null", parse_float=Number, parse_constant=Number, object_pairs_hook=tuple) for text in decoded["json"]]
    compare_values(f"{subject} as JSON", parsed, want, matches_json)
    element = column.type.value_type if is_list(column.type) else column.type
    if not pa.types.is_nested(element) and "binary" not in str(element):
        compare_values(f"{subject} as strings", decoded["strings"], want, matches_string)
    if pa.types.is_integer(column.type) or pa.types.is_floating(column.type) or pa.types.is_boolean(column.type):
        features = [x for x in column.drop_null().to_numpy().astype(numpy.float32) if math.isfinite(x)]
        compare_values(f"{subject} as features", decoded["features"], features, lambda got, want: numpy.float32(got) == want)
    counts["values"] += len(want)


def type_name(kind):
    """Omits what only describes Arrow's memory layout."""
    return re.sub(r"large_|_view|indices=\w+| \('[^']*'\)", "", str(kind))


def compare_with_pyarrow(reference, copy, decoded):
    original, copied = pq.ParquetFile(reference).read(), pq.ParquetFile(copy).read()
    assert copied.column_names == original.column_names
    for name in original.column_names:
        want = [value_of(scalar) for scalar in original[name]]
        compare_decoded(name, original[name], want, decoded[name])
        assert type_name(copied[name].type) == type_name(original[name].type), f"{original[name].type} became {copied[name].type}"
        if not copied[name].equals(original[name]) or re.search("float|double", str(original[name].type)):  # -0.0 equals 0.0
            compare_values(f"copy of {name}", [value_of(x) for x in copied[name]], want, lambda got, want: repr(got) == repr(want))


def read_duckdb(path):
    table = duckdb.read_parquet(str(path))
    return str(table.types), table.select("hash(COLUMNS(*))").fetchall()


def read_polars(path):
    frame = polars.read_parquet(path)
    return str(frame.schema), frame.hash_rows().to_list()


def polars_misreads(path):
    """Polars has no wider decimals than 128 bits, and takes a column of nulls for integers unless there is an Arrow schema."""
    file = pq.ParquetFile(path)
    has_arrow_schema = b"ARROW:schema" in (file.metadata.metadata or {})
    return any(leaf.precision > 38 or (str(leaf.logical_type) == "Null" and not has_arrow_schema) for leaf in file.schema)


def compare_copy(tool, read, reference, copy):
    try:
        want = read(reference)
    except (duckdb.Error, polars.exceptions.PolarsError, polars.exceptions.PanicException):
        counts[f"originals that {tool} cannot read"] += 1
        return
    got = read(copy)
    assert got[0] == want[0], f"in {tool}, {want[0]} became {got[0]}"
    assert got[1] == want[1], f"{tool} reads other values from the copy of {want[0]}"


def main(directory):
    numpy.seterr(all="ignore")
    for copy in sorted(directory.glob("*.copy")):
        reference = copy.with_suffix(".reference")
        counts["files"] += 1
        try:
            compare_with_pyarrow(reference, copy, json.loads(copy.with_suffix(".json").read_bytes()))
            compare_copy("DuckDB", read_duckdb, reference, copy)
            if polars_misreads(reference):
                counts["originals that Polars cannot read"] += 1
            else:
                compare_copy("Polars", read_polars, reference, copy)
        except (Exception, polars.exceptions.PanicException) as error:
            counts["failures"] += 1
            print(f"seed {copy.stem}: {error!r}")
    print(dict(counts))
    sys.exit(counts["failures"] > 0 or counts["files"] == 0)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
