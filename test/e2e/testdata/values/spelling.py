"""Interpolates seeded random values into strings, locally and on a cluster, compares the results, and reads a large output."""

import random
import sys
from typing import Any, NamedTuple

import weir

draw = random.Random(1)
FLOATS = [1.0, 0.0, 1e-5, 1e-6, 9e-7, 1e-10, 1e16, 1.2345678901234567e20, 1e21, -2.5]
FLOATS += [round(draw.uniform(-9, 9), draw.randrange(17)) * 10.0 ** draw.randrange(-25, 25) for _ in range(100)]


class Made(NamedTuple):
    share: float
    nothing: int | None
    items: list[Any]
    large: str


@weir.operator
def make() -> Made:
    return Made(1.0, None, [1e-5, True, None, "é\u2028", {"b": 1, "a": 2.0}], "é" * 2_200_000)


@weir.operator
def echo(text: str, whole: str, anything: Any) -> str:
    return f"{text} {whole} {anything!r}"


@weir.workflow
def strings(a: float = 1.0, b: float = 1e-5, c: float = 2.0, flag: bool = True) -> dict[str, Any]:
    made = make()
    with weir.each(x=[3.0], many=[[*FLOATS, False, {"b": 1.0, "a": "x"}]]) as one:
        looped = echo(f"{one.x} {one.many}", one.x, one.x)
    text = echo(f"model-{a}-{b}-{c}-{flag} {made.share} {made.nothing} {made.items}", b, a)
    return {"text": text, "looped": looped, "large": made.large}


if __name__ == "__main__":
    run = strings.submit(c=1e-7)
    here = strings.run(c=1e-7)
    run.wait(quiet=True)
    for name in ("text", "looped", "large", "make.large"):
        if here[name] != run[name]:
            sys.exit(f"{name} differs:\nhere    {here[name]!s:.4000}\ncluster {run[name]!s:.4000}")
    print(run["text"].split()[0])
