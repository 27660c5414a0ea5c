"""Delete records from the table shop.customers, and print its snapshot. Usage: iceberg_table.py create|open CONDITION"""

import os
import sys

import pyarrow as pa
import pyarrow.dataset
import pyarrow.fs
from pyiceberg.catalog import load_catalog

catalog = load_catalog("default")
if sys.argv[1] == "create":
    ids = range(600)
    records = pa.table(
        {"id": ids, "plan": ["ab"[i % 2] for i in ids], "visits": [i % 20 for i in ids], "churned": [i % 20 < 6 for i in ids]}
    )
    catalog.create_namespace("shop")
    table = catalog.create_table("shop.customers", records.schema, location="s3://weir/customers")
    table.append(records[:300])
    table.append(records[300:])
else:
    table = catalog.load_table("shop.customers")
table.delete(sys.argv[2])

# Reading the data files directly must be wrong, or the test would show nothing.
files = pyarrow.fs.S3FileSystem(endpoint_override=os.environ["PYICEBERG_CATALOG__DEFAULT__S3__ENDPOINT"], region="us-east-1")
assert set(pyarrow.dataset.dataset("weir/customers/data", filesystem=files).to_table()["id"].to_pylist()) == set(range(600))
print(table.current_snapshot().snapshot_id)
