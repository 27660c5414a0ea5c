import json
import random

from weir._workflow import yamlformat

rng = random.Random(7)
PARTS = [
    "a",
    "7",
    "0",
    ".",
    "-",
    " ",
    ":",
    "#",
    "'",
    '"',
    "\\",
    "{",
    "}",
    "[",
    "]",
    ",",
    "$",
    "&",
    "*",
    "!",
    "|",
    ">",
    "%",
    "@",
    "~",
    "_",
    "+",
    "e",
    "\n",
    "\t",
    "ü",
    "null",
    "true",
    "no",
    "1e5",
    "0x1",
    "MiB",
    "12:30",
    "=",
    "<<",
    "?",
    "(",
    ")",
]


def value(depth):
    kind = rng.randrange(9 if depth else 6)
    if kind < 4:
        return "".join(rng.choice(PARTS) for _ in range(rng.randrange(1, 5)))
    if kind == 4:
        return rng.choice([None, True, False, 0, -3, 2**40, 0.1, 1e-5, 1e30, -0.5, ""])
    if kind == 5:
        return " ".join(rng.choice(PARTS[:2] + ["word", "clicks@champion", "a.b", "--x", "-m"]) for _ in range(rng.randrange(1, 40)))
    if kind < 7:
        return [value(depth - 1) for _ in range(rng.randrange(5))]
    return {f"k{i}" if rng.random() < 0.8 else value(0).__str__() or "x": value(depth - 1) for i in range(rng.randrange(5))}


for _ in range(1500):
    original = value(3)
    print(json.dumps(["\n".join(yamlformat.field("value", original, 2 * rng.randrange(3))), original]))
