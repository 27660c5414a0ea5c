"""What the peers of weir bench clicks share: the description of a round, the reader of the logs, and the clock. See clickspeers.go."""

import json
import resource
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.csv

COUNTS = [f"I{i + 1}" for i in range(13)]
CATEGORIES = [f"C{i + 1}" for i in range(26)]


def cpu_seconds() -> float:
    """Returns the CPU time of this process and its finished children."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


class Round:
    def __init__(self) -> None:
        path = Path(sys.argv[1])
        settings = json.loads(path.read_text())
        self.days: list[str] = settings["days"]
        self.test: str = settings["test"]
        self.steps: list[str] = settings["steps"]
        self.shuffled: bool = settings["shuffled"]
        self.cores: int = settings["cores"]
        self.directory = path.parent
        self.model = self.directory / "model"
        self.costs: dict[str, dict[str, float]] = {}

    @contextmanager
    def measure(self, step: str) -> Iterator[dict[str, float]]:
        """Records the cost of a step. The caller may add fields to it."""
        cost = self.costs[step] = {}
        began, cpu = time.perf_counter(), cpu_seconds()
        yield cost
        cost["seconds"], cost["cpu_seconds"] = time.perf_counter() - began, cpu_seconds() - cpu
        cost["stored_bytes"] = self.model.stat().st_size if step in ("train", "streamed") else 0
        cost["cache_bytes"] = sum(file.stat().st_size for file in self.directory.glob("*.vw"))

    def report(self, description: str) -> None:
        print(json.dumps({"costs": self.costs, "description": description}))


def read(path: str) -> pa.Table:
    """Parses a log on all cores. A missing category is an empty string, and a missing count is null."""
    types = {"click": pa.int8()} | dict.fromkeys(COUNTS, pa.int32()) | dict.fromkeys(CATEGORIES, pa.string())
    return pyarrow.csv.read_csv(
        path,
        pyarrow.csv.ReadOptions(column_names=list(types), block_size=4 << 20),
        pyarrow.csv.ParseOptions(delimiter="\t", quote_char=False),
        pyarrow.csv.ConvertOptions(column_types=types, check_utf8=False),
    )


def buckets(counts: pa.ChunkedArray) -> pa.Array:
    """Returns the buckets of Weir's log(), with -1 for a missing count."""
    values = counts.fill_null(-1).to_numpy()
    return pa.array(np.where(values < 0, -1, np.frexp(values)[1]))


def log_loss(logits: Any, labels: Any) -> float:
    return float(np.logaddexp(0, np.where(labels, -logits, logits), dtype=np.float64).mean())
