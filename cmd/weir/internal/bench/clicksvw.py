"""A peer of weir bench clicks: one pass of Vowpal Wabbit's logistic regression, in file order. See clickspeers.go.

The model is trained twice: from a converted file, and from a pipe while the logs are converted.
"""

import multiprocessing
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from string import ascii_letters
from typing import BinaryIO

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


def write(file: BinaryIO, logs: list[str], cores: int) -> None:
    """Converts logs, and writes them to a file, which it closes."""
    with ThreadPoolExecutor(cores) as pool, file:
        file.writelines(pool.map(convert, logs))


def fit(data: Path, model: Path) -> None:
    """Trains with one thread that parses and one that learns. A cache would only slow a single pass down."""
    ftrl = ["--ftrl", "--ftrl_alpha", "0.05", "--ftrl_beta", "1"]
    vw("--data", data, "--loss_function", "logistic", "--bit_precision", str(BITS), *ftrl, "--final_regressor", model)


def fit_while_converting(job: Round) -> None:
    """Trains in a second process, which reads the converted logs from a pipe."""
    reader, writer = os.pipe()

    def consume() -> None:
        os.close(writer)
        fit(Path(f"/dev/fd/{reader}"), job.model)

    process = multiprocessing.get_context("fork").Process(target=consume, daemon=True)
    process.start()
    os.close(reader)
    write(os.fdopen(writer, "wb"), job.days, max(job.cores - 1, 1))
    process.join()
    if process.exitcode:
        sys.exit(f"the training process exited with code {process.exitcode}")


def main(job: Round) -> None:
    train, test, logits = job.directory / "train.vw", job.directory / "test.vw", job.directory / "logits"
    with job.measure("split"):
        write(train.open("wb"), job.days, job.cores)
        write(test.open("wb"), [job.test], job.cores)
    if "train" in job.steps:
        with job.measure("train"):
            fit(train, job.model)
    if "evaluate" in job.steps:
        train.unlink()
        with job.measure("streamed"):
            write(test.open("wb"), [job.test], job.cores)
            fit_while_converting(job)
        labels = read(job.test)["click"].to_numpy()
        with job.measure("evaluate") as cost:
            vw("--data", test, "--testonly", "--initial_regressor", job.model, "--predictions", logits)
            cost["log_loss"] = log_loss(np.loadtxt(logits), labels)
    job.report(f"{vowpalwabbit.__version__}, logistic regression, FTRL, {BITS} bits, file order")


if __name__ == "__main__":
    main(Round())
