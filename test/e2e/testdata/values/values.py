"""Passes seeded random values between functions, locally and on a cluster, and compares the values received."""

import hashlib
import random
import sys
from pathlib import Path
from typing import Any, NamedTuple

import weir

SEEDS = [1, 2, 3]
WORDS = ["", "null", "7", "é", "日本", "a b", '"', "\\", "${x}", "$${", "--flag", "@file", "\n", "\0", "<&>", "{", "NaN"]


def text(rng: random.Random) -> str:
    return "".join(rng.choices(WORDS, k=rng.choice([1, 1, 3])))


def number(rng: random.Random) -> float:
    return rng.choice([0.1, -0.0, 1e-7, 1e300, 3.0, float("nan"), float("-inf"), rng.random()])


def value(rng: random.Random, depth: int = 2) -> Any:
    if depth and rng.random() < 0.6:
        items = [value(rng, depth - 1) for _ in range(rng.randrange(4))]
        return rng.choice([items, tuple(items), {rng.choice([text(rng), rng.randrange(20)]): item for item in items}])
    return rng.choice([None, True, rng.getrandbits(rng.choice([4, 63, 80])), number(rng), text(rng)])


class Values(NamedTuple):
    word: str
    share: float
    count: int
    maybe: int | None
    items: list[Any]
    mapping: dict[str, Any]
    long_text: str
    file: weir.File


@weir.operator
def make(seed: int) -> Values:
    rng = random.Random(seed)
    size = [5, 400, 20_000][seed % 3]  # stored inline, stored as a blob, and too long for a command line
    path = Path("same-name.txt")
    path.write_text(str(seed))
    return Values(
        text(rng),
        number(rng),
        rng.getrandbits(70),
        seed if seed % 2 else None,
        [value(rng) for _ in range(size)],
        {f"{text(rng)}{rng.randrange(size)}": value(rng) for _ in range(size)},
        "".join(text(rng) for _ in range(4 * size)),
        path,
    )


@weir.operator
def describe(
    word: str, share: float, count: int, maybe: int | None, items: list[Any], mapping: dict[str, Any], long_text: str, label: str
) -> list[str]:
    digests = [f"{len(large)} {hashlib.sha256(ascii(large).encode()).hexdigest()}" for large in (items, mapping, long_text)]
    return [*map(ascii, (word, share, count, maybe, label)), *digests]


@weir.operator
def join(texts: list[str], files: list[weir.File]) -> list[str]:
    return [hashlib.sha256(ascii(texts).encode()).hexdigest(), *(f"{file.name} {file.read_text()}" for file in files)]


@weir.operator
def load() -> weir.Table:
    import pandas

    rng = random.Random(1)
    columns = {"rooms": [rng.randrange(9) for _ in range(5)], 2: [number(rng) for _ in range(5)], "pair": [(1, 2)] * 5}
    return pandas.DataFrame(columns, index=rng.sample(range(100), 5))


@weir.operator
def describe_table(table: weir.Table) -> str:
    return ascii((list(table.index), dict(table.dtypes), table.to_dict("list")))


@weir.operator
def nothing() -> list[int]:
    return []


@weir.operator
def echo(n: int) -> int:
    return n


@weir.operator
def show(numbers: list[int]) -> str:
    return ascii(numbers)


@weir.workflow
def values() -> dict[str, Any]:
    with weir.each(SEEDS, step="seeds") as loop:
        generated = make(loop.item)
        described = describe(*(getattr(generated, name) for name in Values._fields[:-1]), f"{generated.maybe} {generated.count}")
    with weir.each(nothing(), step="never") as none:
        numbers = echo(none.item)
    return {
        "described": described,
        "joined": join(generated.long_text, generated.file),
        "table": describe_table(load()),
        "empty": show(numbers),
    }


if __name__ == "__main__":
    run = weir.submit(values)
    local = values.run()
    run.wait(quiet=True)
    for name in ("described", "joined", "table", "empty"):
        if local[name] != run[name]:
            sys.exit(f"{name} differs:\nhere    {local[name]}\ncluster {run[name]}")
    print(run["empty"], run["joined"][1:], [row[5].split()[0] for row in run["described"]])
