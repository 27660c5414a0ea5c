"""Write the records of a table's snapshot to table.parquet. Usage: export.py TABLE SNAPSHOT"""

import sys

import pyarrow.parquet as pq
from pyiceberg.catalog import load_catalog

name, snapshot = sys.argv[1:]
scan = load_catalog("default").load_table(name).scan(snapshot_id=int(snapshot))
batches = scan.to_arrow_batch_reader()
with pq.ParquetWriter("table.parquet", batches.schema) as writer:
    for batch in batches:
        writer.write_batch(batch)
