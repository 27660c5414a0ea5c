"""Prints the columns of table.csv as frames.read parses them, and checks the JSONL and TSV formats."""

import json
import sys
from pathlib import Path

from weir import frames

directory = Path(sys.argv[1])
frame = frames.read(directory / "table.csv")
print(json.dumps([column.astype(object).where(column.notna(), None).tolist() for _, column in frame.items()]))

lines = directory / "table.jsonl"
lines.write_text('{"code": "007", "01": "1.10", "sold_at": 1700000000, "x": 0.30000000000000004}\n', "utf-8")
assert frames.read(lines).to_dict("records") == [json.loads(lines.read_text("utf-8"))]

ids = directory / "ids.tsv"
ids.write_text("signed\tunsigned\n9100000000000000011\t18200000000000000023\n?\t\n", "utf-8")
assert frames.read(ids).dropna().to_numpy(object).tolist() == [[9100000000000000011, 18200000000000000023]], frames.read(ids)
assert frames.read(ids).iloc[1].isna().all()
