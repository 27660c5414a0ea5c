"""A peer of weir bench clicks: one pass of Vowpal Wabbit's logistic regression, in file order. See clickspeers.go."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from string import ascii_letters

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import vowpalwabbit
from clickspeer import CATEGORIES, COUNTS, Round, buckets, log_loss, read
from peervw import vw

BITS = 24  # of the feature hash; the default of 18 is too small for millions of keys


def convert(path: str) -> pa.Buffer:
    """Returns a log in Vowpal Wabbit's text format. A letter before each value identifies its column."""
    table = read(path)
    columns = [buckets(table[name]).cast(pa.string()) for name in COUNTS] + [table[name] for name in CATEGORIES]
    parts = [pc.if_else(pc.equal(table["click"], 1), "1 |", "-1 |")]
    for letter, column in zip(ascii_letters, columns, strict=False):
        parts += [" " + letter, column]
    lines = pc.binary_join_element_wise(*parts, "\n", "").cast(pa.large_string()).combine_chunks()
    return lines.buffers()[2][: pc.sum(pc.binary_length(lines)).as_py()]


def write(target: Path, logs: list[str], cores: int) -> None:
    with ThreadPoolExecutor(cores) as pool, target.open("wb") as file:
        file.writelines(pool.map(convert, logs))


def main(job: Round) -> None:
    train, test, logits = job.directory / "train.vw", job.directory / "test.vw", job.directory / "logits"
    with job.measure("split"):
        write(train, job.days, job.cores)
        if not test.exists():
            write(test, [job.test], job.cores)
    if "train" in job.steps:
        start = ["--initial_regressor", str(job.model)] if job.model.exists() else ["--bit_precision", str(BITS), "--ftrl"]
        rates = ["--ftrl_alpha", "0.05", "--ftrl_beta", "1"]
        with job.measure("train"):  # A cache would only slow a single pass down.
            vw("--data", train, "--loss_function", "logistic", *start, *rates, "--final_regressor", job.model)
    if "evaluate" in job.steps:
        labels = read(job.test)["click"].to_numpy()
        with job.measure("evaluate") as cost:
            vw("--data", test, "--testonly", "--initial_regressor", job.model, "--predictions", logits)
            cost["log_loss"] = log_loss(np.loadtxt(logits), labels)
    job.report(f"{vowpalwabbit.__version__}, logistic regression, FTRL, {BITS} bits, file order")


if __name__ == "__main__":
    main(Round())
