"""Passes directories to a weir.Table parameter, and checks that each is either read completely or rejected."""

import deltalake
import pandas
import pytest
from weir.errors import NoTable
from weir.kinds import Kind


def test_directory_is_read_completely_or_rejected(tmp_path):
    frame = pandas.DataFrame({"x": [1, 2, 3], "k": ["a", "b.parquet", "b.parquet"]})
    for name in ["delta", "delta.parquet", "outer.parquet/inner"]:
        deltalake.write_deltalake(tmp_path / name, frame, partition_by=["k"])
        deltalake.DeltaTable(tmp_path / name).delete("x = 2")
    for name in ["hive", "hive.parquet"]:
        frame.to_parquet(tmp_path / name, partition_cols=["k"])

    refused = dict.fromkeys(["delta", "delta.parquet", "outer.parquet", "delta/k=b.parquet"], "Delta Lake") | {"hive": "not a directory"}
    (tmp_path / "sink.parquet/_spark_metadata").mkdir(parents=True)
    (tmp_path / "sink.parquet/_spark_metadata/0").write_text("v1")
    frame.to_parquet(tmp_path / "sink.parquet/part-0.parquet")
    refused["sink.parquet"] = "uncommitted file part-0.parquet"
    for name, reason in refused.items():
        with pytest.raises(NoTable, match=reason):
            Kind("table").read(str(tmp_path / name))

    got = Kind("table").read(str(tmp_path / "hive.parquet"))
    assert got.sort_values("x").to_dict("list") == frame.to_dict("list"), got


def test_wrong_separator_gets_a_warning(tmp_path):
    (tmp_path / "semicolons.csv").write_text("x;y\n1;2\n")
    with pytest.warns(UserWarning, match="single column 'x;y'"):
        Kind("table").read(str(tmp_path / "semicolons.csv"))
