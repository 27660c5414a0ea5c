"""Compare Weir's tree inference with LightGBM's predict, in CPU time per row on one thread.

Run it from the repository's root, with go on the PATH and a Python that has lightgbm:

    python cmd/weir/internal/bench/treeinference.py

A single row costs LightGBM mostly the overhead of its Python package, so the last column also compares Weir's single
rows with LightGBM's batches.
"""

import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import lightgbm
import numpy as np

NUM_ROWS = 5000

# Each model has its numbers of columns, of categorical columns, of classes, of rounds and of leaves.
MODELS = {
    "100 trees, 31 leaves": (50, 0, 2, 100, 31),
    "100 trees, categories": (12, 4, 2, 100, 31),
    "1,000 trees, 16 leaves": (20, 2, 2, 1000, 16),
    "100 trees, 255 leaves": (20, 0, 2, 100, 255),
    "5 classes, 250 trees": (20, 0, 5, 50, 31),
}


def train(path: Path, columns: int, categorical: int, classes: int, rounds: int, leaves: int) -> np.ndarray:
    """Save a model, and return rows that it has not seen."""
    rng = np.random.default_rng(0)
    x = rng.normal(size=(4 * NUM_ROWS, columns))
    x[:, :categorical] = rng.integers(0, 100, (len(x), categorical))
    score = np.sin(2 * x) @ rng.normal(size=columns) + x[:, -1] * x[:, -2] + rng.normal(size=len(x))
    y = np.digitize(score, np.quantile(score, np.arange(1, classes) / classes))
    x[rng.random(x.shape) < 0.02] = np.nan
    objective = {"objective": "binary"} if classes == 2 else {"objective": "multiclass", "num_class": classes}
    data = lightgbm.Dataset(x[NUM_ROWS:], y[NUM_ROWS:], categorical_feature=list(range(categorical)))
    lightgbm.train({**objective, "num_leaves": leaves, "num_threads": 1, "verbose": -1}, data, rounds).save_model(path)
    return x[:NUM_ROWS]


def microseconds(run: Callable[[], object], rows: int) -> float:
    """Return the mean CPU time per row of five runs."""
    run()
    start = time.process_time()
    for _ in range(5):
        run()
    return (time.process_time() - start) / (5 * rows) * 1e6


def compare(name: str, path: Path, benchmark: Path) -> None:
    rows = train(path, *MODELS[name])
    rows.astype("<f8").tofile(f"{path}.rows")
    booster = lightgbm.Booster(model_file=path)
    single = microseconds(lambda: [booster.predict(rows[i : i + 1], num_threads=1) for i in range(500)], 500)
    batch = microseconds(lambda: booster.predict(rows, num_threads=1), len(rows))
    command = [str(benchmark), "-test.run=^$", "-test.bench=Predict", "-test.cpu=1", "-test.benchtime=10x"]
    output = subprocess.check_output(command, env={**os.environ, "WEIR_BENCH_TREES": str(path)}, text=True)
    weir_single, weir_batch = (float(ns) / 1000 for ns in re.findall(r"([\d.]+) cpu-ns/row", output))
    cells = [f"{theirs:.1f} / {ours:.1f} = {theirs / ours:.1f}x" for theirs, ours in [(single, weir_single), (batch, weir_batch)]]
    print(f"{name:24}{cells[0]:>24}{cells[1]:>24}{batch / weir_single:>17.1f}x", flush=True)


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        benchmark = Path(directory, "benchmark")
        subprocess.run(["go", "test", "-c", "-o", benchmark, "./model/forest/lightgbm"], check=True)
        print(f"{'LightGBM / Weir, µs/row':24}{'single rows':>24}{'batches':>24}{'batch / single':>18}")
        for name in MODELS:
            compare(name, Path(directory, "model.txt"), benchmark)


if __name__ == "__main__":
    main()
