"""Interpolates seeded random values into strings, locally and on a cluster, compares the results, and reads a large output."""

import random
import sys
from typing import Any, NamedTuple

import weir

rng = random.Random(1)
FLOATS = [1.0, 0.0, 1e-5, 1e-6, 9e-7, 1e-10, 1e16, 1.2345678901234567e20, 1e21, -2.5]
FLOATS += [round(rng.uniform(-9, 9), rng.randrange(17)) * 10.0 ** rng.randrange(-25, 25) for _ in range(100)]


class Values(NamedTuple):
    share: float
    nothing: int | None
    items: list[Any]
    large: str


@weir.operator
def make() -> Values:
    return Values(1.0, None, [1e-5, True, None, "é\u2028", {"b": 1, "a": 2.0}], "é" * 2_200_000)


@weir.operator
def echo(text: str, whole: str, anything: Any) -> str:
    return f"{text} {whole} {anything!r}"


@weir.workflow
def strings(a: float = 1.0, b: float = 1e-5, c: float = 2.0, flag: bool = True) -> dict[str, Any]:
    values = make()
    with weir.each(x=[3.0], many=[[*FLOATS, False, {"b": 1.0, "a": "x"}]]) as loop:
        looped = echo(f"{loop.x} {loop.many}", loop.x, loop.x)
    text = echo(f"model-{a}-{b}-{c}-{flag} {values.share} {values.nothing} {values.items}", b, a)
    return {"text": text, "looped": looped, "large": values.large}


if __name__ == "__main__":
    run = strings.submit(c=1e-7)
    local = strings.run(c=1e-7)
    run.wait(quiet=True)
    for name in ("text", "looped", "large", "make.large"):
        if local[name] != run[name]:
            sys.exit(f"{name} differs:\nhere    {local[name]!s:.4000}\ncluster {run[name]!s:.4000}")
    print(run["text"].split()[0])
