"""Passes directories to a weir.Table parameter, and checks that each is either read completely or rejected."""

import sys
import warnings
from pathlib import Path

import deltalake
import pandas
from weir.errors import NoTable
from weir.kinds import Kind

root = Path(sys.argv[1])
frame = pandas.DataFrame({"x": [1, 2, 3], "k": ["a", "b.parquet", "b.parquet"]})
for name in ["delta", "delta.parquet", "outer.parquet/inner"]:
    deltalake.write_deltalake(root / name, frame, partition_by=["k"])
    deltalake.DeltaTable(root / name).delete("x = 2")
for name in ["hive", "hive.parquet"]:
    frame.to_parquet(root / name, partition_cols=["k"])

refused = dict.fromkeys(["delta", "delta.parquet", "outer.parquet", "delta/k=b.parquet"], "Delta Lake") | {"hive": "not a directory"}
(root / "sink.parquet/_spark_metadata").mkdir(parents=True)
(root / "sink.parquet/_spark_metadata/0").write_text("v1")
frame.to_parquet(root / "sink.parquet/part-0.parquet")
refused["sink.parquet"] = "uncommitted file part-0.parquet"
for name, reason in refused.items():
    message = ""
    try:
        Kind("table").read(str(root / name))
    except NoTable as error:
        message = str(error)
    assert reason in message, (name, message)

got = Kind("table").read(str(root / "hive.parquet"))
assert got.sort_values("x").to_dict("list") == frame.to_dict("list"), got

(root / "semicolons.csv").write_text("x;y\n1;2\n")
with warnings.catch_warnings(record=True) as caught:
    Kind("table").read(str(root / "semicolons.csv"))
assert "single column 'x;y'" in str(caught[0].message), caught
