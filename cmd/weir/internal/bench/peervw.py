"""A reference for weir bench peers: one pass of Vowpal Wabbit's logistic regression over its cache. See peerloop.go."""

import array
import json
import math
import sys
import time
from pathlib import Path

import vowpalwabbit


def integers(path: Path) -> "array.array[int]":
    return array.array("i", path.read_bytes())


def vw(*arguments: str | Path) -> None:
    """Runs the program. Without --passes, the Python package would not read a cache."""
    vowpalwabbit.Workspace(arg_list=["--quiet", "--passes", "1", *map(str, arguments)]).finish()


def cache_of(directory: Path, name: str) -> Path:
    """Returns the cache file of a set, which it writes on first use. A feature's name is its index, so none collide."""
    text, cache = directory / f"{name}.vw", directory / f"{name}.cache"
    if not cache.exists():
        labels, categories = integers(directory / f"{name}.labels"), integers(directory / f"{name}.categories")
        width = len(categories) // len(labels)
        line = "%d |" + " %d" * width + "\n"
        with text.open("w") as file:
            file.writelines(line % (2 * label - 1, *categories[i * width : (i + 1) * width]) for i, label in enumerate(labels))
        vw("--data", text, "--cache_file", cache, "--noop")
    return cache


def main(directory: Path) -> None:
    train, test, model, predictions = cache_of(directory, "train"), cache_of(directory, "test"), directory / "model", directory / "logits"
    ftrl = ["--ftrl", "--ftrl_alpha", "0.1", "--ftrl_beta", "1"]  # The default rates give a worse model.
    began = time.perf_counter()
    vw("--cache_file", train, "--loss_function", "logistic", *ftrl, "--final_regressor", model)
    seconds = time.perf_counter() - began

    vw("--cache_file", test, "--testonly", "--initial_regressor", model, "--predictions", predictions)
    labels = integers(directory / "test.labels")
    margins = [(2 * label - 1) * float(logit) for label, logit in zip(labels, predictions.read_text().split(), strict=True)]
    result = {
        "seconds": seconds,
        "log_loss": sum(math.log1p(math.exp(-margin)) for margin in margins) / len(margins),
        "accuracy": sum(margin > 0 for margin in margins) / len(margins),
        "description": f"{vowpalwabbit.__version__}, FTRL from its cache",
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
