"""Generate click logs in the layout of Criteo's: a label, 13 counts and 26 hashed categories, with missing values.

Usage: logs.py RECORDS FILE. It prints the best possible log loss.
"""

import math
import random
import sys
import zlib
from pathlib import Path

NUM_VALUES = [10 ** (1 + column % 5) for column in range(26)]  # from 10 to 100,000
PAIRS = [(0, 5), (10, 15), (20, 25)]  # The values of these columns interact, which a linear model cannot learn.


def effect(name: str) -> float:
    """Return a fixed number within ±1 for a name."""
    return random.Random(name).uniform(-1, 1)


def main(records: int, path: Path) -> None:
    draw, best_loss = random.Random(1), 0.0
    weights = [[0.4 * effect(f"weight {column} {rank}") for rank in range(min(size, 1000))] for column, size in enumerate(NUM_VALUES)]
    factors = {column: [1.5 * effect(f"factor {column} {rank}") for rank in range(10)] for pair in PAIRS for column in pair}
    with path.open("w", encoding="utf-8") as file:
        print("click", *(f"I{i}" for i in range(1, 14)), *(f"C{i}" for i in range(1, 27)), sep="\t", file=file)
        for _ in range(records):
            counts = [int(draw.lognormvariate(2, 1.5)) if draw.random() < 0.8 else None for _ in range(13)]
            ranks = [int((size + 1) ** draw.random()) - 1 for size in NUM_VALUES]  # A few values are frequent, and most are rare.
            logit = -1.5 + sum(0.1 * (-1) ** i * math.log1p(count or 0) for i, count in enumerate(counts))
            logit += sum(column[rank] for column, rank in zip(weights, ranks, strict=True) if rank < len(column))
            logit += sum(factors[a][ranks[a]] * factors[b][ranks[b]] for a, b in PAIRS)
            probability = 1 / (1 + math.exp(-logit))
            click = draw.random() < probability
            best_loss -= math.log(probability if click else 1 - probability) / records
            names = (f"{zlib.crc32(f'{column} {rank}'.encode()):08x}" for column, rank in enumerate(ranks))
            print(int(click), *("" if count is None else count for count in counts), *names, sep="\t", file=file)
    print(f"best possible log loss: {best_loss:.4f}")


if __name__ == "__main__":
    main(int(sys.argv[1]), Path(sys.argv[2]))
