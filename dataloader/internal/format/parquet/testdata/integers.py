"""Write Parquet files with columns of 32-bit integers, each beside a JSON file with its values as strings."""

import itertools
import json
import random
import sys
from pathlib import Path

import duckdb
import pyarrow
import pyarrow.parquet

directory, draw = Path(sys.argv[1]), random.Random(1)
LOW, HIGH = -(2**31), 2**31 - 1
for number, (records, nulls) in enumerate(itertools.product([1, 500, 5000], [0, 0.2, 1])):

    def column(value, kind, records=records, nulls=nulls):
        return pyarrow.array([None if draw.random() < nulls else value() for _ in range(records)], kind)

    table = pyarrow.table(
        {
            "wide": column(lambda: draw.randint(LOW, HIGH), pyarrow.int32()),
            "extreme": column(lambda: draw.choice([LOW, HIGH]) ^ draw.randrange(4096), pyarrow.int32()),
            "unsigned": column(lambda: draw.randrange(2**32), pyarrow.uint32()),
            "short": column(lambda: draw.randint(-(2**15), 2**15 - 1), pyarrow.int16()),
            "list": column(lambda: [draw.randint(LOW, HIGH) for _ in range(draw.randrange(4))], pyarrow.list_(pyarrow.int32())),
        }
    )
    rows = [
        ["|".join(map(str, value)) if isinstance(value, list) else "" if value is None else str(value) for value in row.values()]
        for row in table.to_pylist()
    ]
    for writer in "duckdb", "1.0", "2.0":
        path = directory / f"{number}-{writer}.parquet"
        path.with_suffix(".json").write_text(json.dumps(rows))
        compression = draw.choice(["snappy", "zstd", "gzip", "lz4"])
        if writer == "duckdb":
            duckdb.register("source", table)
            duckdb.sql(f"COPY source TO '{path}' (PARQUET_VERSION V2, COMPRESSION {compression})")
        else:
            options = {"use_dictionary": False, "column_encoding": "DELTA_BINARY_PACKED", "data_page_size": 4096}
            pyarrow.parquet.write_table(table, path, compression=compression, data_page_version=writer, **options)
