"""Write the result of a query to table.parquet. Usage: export.py DATABASE QUERY_FILE"""

import sys
from pathlib import Path

import psycopg
import pyarrow as pa
import pyarrow.parquet as pq

TYPES = {
    "bool": pa.bool_(),
    "int2": pa.int16(),
    "int4": pa.int32(),
    "int8": pa.int64(),
    "float4": pa.float32(),
    "float8": pa.float64(),
    "text": pa.string(),
    "varchar": pa.string(),
    "date": pa.date32(),
    "timestamp": pa.timestamp("us"),
    "timestamptz": pa.timestamp("us", "UTC"),
}
TYPES_BY_OID = {psycopg.postgres.types[name].oid: arrow_type for name, arrow_type in TYPES.items()}

database, query_file = sys.argv[1:]
with psycopg.connect(database) as connection:  # The password comes from $PGPASSWORD.
    connection.read_only = True
    # A named cursor streams one consistent snapshot. The binary format does not depend on the server's display settings.
    with connection.cursor("export", binary=True) as cursor:
        cursor.execute(Path(query_file).read_text(encoding="utf-8"))
        for column in cursor.description:
            if column.type_code not in TYPES_BY_OID:
                sys.exit(f"column {column.name}: type {column.type_display} is not supported; cast it to one of {', '.join(TYPES)}")
        schema = pa.schema((column.name, TYPES_BY_OID[column.type_code]) for column in cursor.description)
        with pq.ParquetWriter("table.parquet", schema) as writer:
            while rows := cursor.fetchmany(50_000):
                writer.write_batch(pa.record_batch(list(zip(*rows, strict=True)), schema=schema))
