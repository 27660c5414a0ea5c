"""Write vectors that exceed the limit for one file, or compare a pulled model with its served predictions.

Usage: large.py write FILE, or large.py compare MODEL RECORDS PREDICTIONS.
"""

import csv
import json
import sys
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet
import torch
import weir
from habits import WideAndDeep

ROWS, SIZE = 280_000, 64
vectors = np.random.default_rng(1).normal(size=(ROWS, SIZE)).astype(np.float32)
if sys.argv[1] == "write":
    lists = pa.FixedSizeListArray.from_arrays(vectors.ravel(), SIZE)
    pyarrow.parquet.write_table(pa.table({"item": [f"i{i}" for i in range(ROWS)], "embedding": lists}), sys.argv[2])
else:
    net, records = weir.load(WideAndDeep, sys.argv[2]), list(csv.DictReader(Path(sys.argv[3]).read_text().splitlines()))
    with torch.no_grad(), weir.records({"item": ["i0", f"i{ROWS - 1}"]}):
        assert torch.equal(net.item(), torch.from_numpy(vectors[[0, -1]])), "the frozen rows are not the vectors"
    with torch.no_grad(), weir.records(records):
        expected = net(weir.features(sys.argv[2], records)).softmax(1).amax(1)
    torch.testing.assert_close(torch.tensor(json.loads(sys.argv[4])["probabilities"]), expected)
