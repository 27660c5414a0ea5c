"""Usage: generate.py DIRECTORY FIRST COUNT. Writes SEED.parquet for each seed, with PyArrow, DuckDB or Polars.

The seed determines the types, values, nulls, encodings, codec and page version. SEED.reference has the same table in the
writer's default encodings, which every tool can read.
"""

import decimal
import random
import struct
import sys
from pathlib import Path

import duckdb
import polars
import pyarrow as pa
import pyarrow.parquet as pq

decimal.getcontext().prec = 100
PER_SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}
STRINGS = ["", " ", "a|b", "NA", "null", "007", ' "q" \\ ', "line\nbreak\t\x00", "é日本😀", "[1]", "x" * 300]
FLOATS = [0.0, -0.0, 1.0, 0.1, float("nan"), float("inf"), float("-inf")]
INTEGERS = [pa.int8(), pa.int16(), pa.int32(), pa.int64(), pa.uint8(), pa.uint16(), pa.uint32(), pa.uint64()]


def draw_scalar_type(rng, writer):
    unit, precision = rng.choice(["ms", "us", "ns"]), rng.randint(1, 38)
    types = [*INTEGERS, pa.bool_(), pa.float32(), pa.float64(), pa.string(), pa.string(), pa.binary(), pa.date32(), pa.time64("us")]
    types += [pa.decimal128(precision, rng.randint(0, precision)), pa.timestamp(unit), pa.timestamp("us", "UTC"), pa.null()]
    if writer != "duckdb":
        types += [pa.duration(unit), pa.timestamp(unit, "Europe/Oslo"), pa.time64("ns"), pa.float16()]
    if writer == "pyarrow":
        types += [pa.binary(rng.randint(1, 20)), pa.decimal256(76, 20), pa.time32("ms"), pa.duration("s"), pa.large_string()]
    return rng.choice(types)


def draw_type(rng, writer, depth=0):
    kind = rng.choice(["scalar"] * 5 + ["list", "list", "struct", "map"]) if depth < 3 else "scalar"
    if kind == "list":
        return pa.list_(draw_field(rng, writer, "element", depth + 1))
    if kind == "struct":
        names = rng.sample(["role", "content", "a b", "é", "element", "x.y"], rng.randint(1, 3))
        return pa.struct([draw_field(rng, writer, name, depth + 1) for name in names])
    if kind == "map":
        return pa.map_(rng.choice([pa.string(), pa.int32(), pa.date32()]), draw_type(rng, writer, depth + 1))
    return draw_scalar_type(rng, writer)


def draw_field(rng, writer, name, depth=0):
    kind = draw_type(rng, writer, depth)
    return pa.field(name, kind, nullable=pa.types.is_null(kind) or rng.random() < 0.8)


def draw_between(rng, low, high):
    return rng.choice([low, high, 0, rng.randint(max(low, -9), min(high, 9)), rng.randint(low, high), rng.randint(low, high)])


def draw_scalar(rng, kind):
    if pa.types.is_boolean(kind):
        return rng.random() < 0.5
    if pa.types.is_unsigned_integer(kind):
        return draw_between(rng, 0, 2**kind.bit_width - 1)
    if pa.types.is_signed_integer(kind):
        return draw_between(rng, -(2 ** (kind.bit_width - 1)), 2 ** (kind.bit_width - 1) - 1)
    if pa.types.is_floating(kind):
        (any_bits,) = struct.unpack({16: "e", 32: "f", 64: "d"}[kind.bit_width], rng.randbytes(kind.bit_width // 8))
        return rng.choice([rng.choice(FLOATS), rng.gauss(0, 100), any_bits])
    if pa.types.is_decimal(kind):
        return decimal.Decimal(draw_between(rng, 1 - 10**kind.precision, 10**kind.precision - 1)).scaleb(-kind.scale)
    if pa.types.is_date(kind):
        return draw_between(rng, *rng.choice([(-719162, 2932896), (1 - 2**31, 2**31 - 1)]))
    if pa.types.is_time(kind):
        return draw_between(rng, 0, 86400 * PER_SECOND[kind.unit] - 1)
    if pa.types.is_timestamp(kind) and kind.unit != "ns":  # the years 1 to 9999
        return draw_between(rng, -62135596800 * PER_SECOND[kind.unit], 253402300800 * PER_SECOND[kind.unit] - 1)
    if pa.types.is_timestamp(kind) or pa.types.is_duration(kind):
        return draw_between(rng, 1 - 2**63, 2**63 - 1)
    if pa.types.is_fixed_size_binary(kind):
        return rng.randbytes(kind.byte_width)
    if pa.types.is_binary(kind):
        return rng.randbytes(rng.randint(0, 12))
    return rng.choice([rng.choice(STRINGS), f"user-{rng.randint(0, 10**6)}"])


def draw_value(rng, field, nulls):
    kind = field.type
    if pa.types.is_null(kind) or (field.nullable and rng.random() < nulls):
        return None
    length = rng.choice([0, 1, 1, 2, 5])
    if pa.types.is_map(kind):
        return list({draw_scalar(rng, kind.key_type): draw_value(rng, kind.item_field, nulls) for _ in range(length)}.items())
    if pa.types.is_list(kind):
        return [draw_value(rng, kind.value_field, nulls) for _ in range(length)]
    if pa.types.is_struct(kind):
        return {child.name: draw_value(rng, child, nulls) for child in kind}
    return draw_scalar(rng, kind)


def draw_column(rng, field, rows):
    """Draws distinct values, a few repeated ones, or runs, because writers choose an encoding by that."""
    nulls = rng.choice([0, 0, 0.05, 0.5, 0.5, 1])
    distinct = [draw_value(rng, field, nulls) for _ in range(rng.choice([rows, rows, 1, 7]))]
    values, longest_run = [], rng.choice([1, 40])
    while len(values) < rows:
        values += distinct if len(distinct) == rows else [rng.choice(distinct)] * rng.randint(1, longest_run)
    return pa.array(values[:rows], field.type)


def draw_table(rng, writer):
    rows = rng.choice([0, 1, 9, 33, 33, 130, 130, 130, 600, 600, 2200])
    fields = [draw_field(rng, writer, f"c{i}_") for i in range(rng.randint(1, 5))]
    table = pa.table([draw_column(rng, field, rows) for field in fields], pa.schema(fields))
    if rng.random() < 0.2:
        table = table.append_column("category", pa.array(rng.choices(["a", "b", "", None], k=rows), pa.string()).dictionary_encode())
    if rng.random() < 0.2:
        table = table.append_column("embedding", pa.array([[rng.random()] * 3 for _ in range(rows)], pa.list_(pa.float32(), 3)))
    return table


ENCODINGS = {
    "BOOLEAN": ["RLE"],
    "INT32": ["DELTA_BINARY_PACKED", "BYTE_STREAM_SPLIT"],
    "INT64": ["DELTA_BINARY_PACKED", "BYTE_STREAM_SPLIT"],
    "FLOAT": ["BYTE_STREAM_SPLIT"],
    "DOUBLE": ["BYTE_STREAM_SPLIT"],
    "BYTE_ARRAY": ["DELTA_LENGTH_BYTE_ARRAY", "DELTA_BYTE_ARRAY"],
    "FIXED_LEN_BYTE_ARRAY": ["DELTA_BYTE_ARRAY", "BYTE_STREAM_SPLIT"],
}


def write_pyarrow(rng, table, reference, path):
    options = {"store_schema": rng.random() < 0.8, "store_decimal_as_integer": rng.random() < 0.3}
    pq.write_table(table, reference, **options)
    if rng.random() < 0.5:
        options["use_dictionary"] = False
        leaves = pq.ParquetFile(reference).schema
        options["column_encoding"] = {leaf.path: rng.choice(["PLAIN", *ENCODINGS[leaf.physical_type]]) for leaf in leaves}
    else:
        options["use_compliant_nested_type"] = rng.random() < 0.5
        options["dictionary_pagesize_limit"] = rng.choice([100, None])
    pq.write_table(
        table,
        path,
        compression=rng.choice(["none", "snappy", "gzip", "brotli", "zstd", "lz4"]),
        data_page_version=rng.choice(["1.0", "2.0"]),
        data_page_size=rng.choice([50, 1000, None]),
        write_batch_size=rng.choice([7, 1024]),
        row_group_size=rng.choice([100, 513, None]),
        write_page_checksum=rng.random() < 0.5,
        write_page_index=rng.random() < 0.5,
        **options,
    )


DUCKDB_VALUES = [
    "'00112233-4455-6677-8899-aabbccddeeff'::UUID",
    "'infinity'::TIMESTAMP",
    "'-infinity'::TIMESTAMP",
    "'24:00:00'::TIME",
    """'{"a": [1]}'::JSON""",
    "'b'::ENUM('a', 'b')",
    "MAP {[1, 2]: 'a'}",
]


def write_duckdb(rng, table, reference, path):
    duckdb.register("drawn", table)
    query = f"SELECT *, {rng.choice(DUCKDB_VALUES)} AS special FROM drawn"
    duckdb.execute(f"COPY ({query}) TO '{reference}' (FORMAT parquet)")
    codec, version = rng.choice(["uncompressed", "snappy", "gzip", "brotli", "zstd", "lz4"]), rng.choice(["V1", "V2", "V2"])
    duckdb.execute(f"COPY ({query}) TO '{path}' (COMPRESSION {codec}, PARQUET_VERSION {version}, ROW_GROUP_SIZE 2048)")


def write_polars(rng, table, reference, path):
    frame = polars.from_arrow(table)
    frame.write_parquet(reference)
    codec = rng.choice(["uncompressed", "snappy", "gzip", "brotli", "zstd", "lz4"])
    frame.write_parquet(path, compression=codec, row_group_size=rng.choice([100, None]), data_page_size=rng.choice([200, None]))


WRITERS = {"pyarrow": write_pyarrow, "duckdb": write_duckdb, "polars": write_polars}


def main(directory, first, count):
    for seed in range(first, first + count):
        rng, writer = random.Random(seed), list(WRITERS)[seed % len(WRITERS)]
        reference, path = directory / f"{seed}.reference", directory / f"{seed}.parquet"
        WRITERS[writer](rng, draw_table(rng, writer), reference, path)
        if rng.random() < 0.25:
            path.write_bytes(reference.read_bytes())


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
