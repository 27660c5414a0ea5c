"""Passes arrays, dates, enums and dataclasses between functions, locally and on a cluster, and prints what arrives."""

import dataclasses
import datetime as dt
import enum
import sys
from typing import Any

import numpy as np
import numpy.typing as npt
import weir


class Plan(enum.Enum):
    FREE = "free"
    PRO = "pro"


class Level(enum.IntEnum):
    LOW = 1
    HIGH = 2


@dataclasses.dataclass
class Window:
    start: dt.datetime
    length: dt.timedelta
    limit: float | None = 1.0


@dataclasses.dataclass
class Extract:
    day: dt.date
    weights: npt.NDArray[np.float16]
    window: Window
    last_seen: dict[Level, list[dt.date]]


@weir.operator
def extract(day: dt.date, plan: Plan, base: np.ndarray) -> Extract:
    start = dt.datetime.combine(day, dt.time(3, 0, 0, 5), dt.timezone(dt.timedelta(hours=5, minutes=30)))
    weights = (base * len(plan.name)).astype(np.float16)
    return Extract(day + dt.timedelta(days=1), weights, Window(start, dt.timedelta(hours=23), None), {Level.HIGH: [day]})


@weir.operator
def describe(extracts: list[Extract]) -> list[str]:
    return [
        f"{e.day!r} {e.weights.dtype} {e.weights.tolist()} {e.window.start} {e.window.length} {e.window.limit} {e.last_seen}"
        for e in extracts
    ]


@weir.operator
def rows(one: Extract, window: Window, level: Level = Level.LOW) -> str:
    return f"{one.weights.shape} {window.start} {window.limit} {level!r}"


@weir.operator
def hours(window: Window, days: list[dt.date]) -> str:
    return f"{window.length} {window.limit} {days[-1]:%a}"


@weir.workflow
def typed(base: np.ndarray, days: list[dt.date], plan: Plan = Plan.PRO, first: dt.date = dt.date(2026, 3, 29)) -> dict[str, Any]:
    with weir.each(days, step="days") as day:
        extracts = extract(day.item, plan, base)
    one = extract(first, Plan.FREE, base)
    with weir.each([Window(dt.datetime(2026, 1, 1), dt.timedelta(minutes=90), None)], step="windows") as window:
        lengths = hours(window.item, days)
    return {"all": describe(extracts), "one": rows(one, Window(dt.datetime(2026, 1, 1), dt.timedelta(0), 2), Level.HIGH), "each": lengths}


if __name__ == "__main__":
    inputs = np.array([[0.5, np.nan]]), [dt.date(2026, 2, 28), dt.date(2026, 12, 31)]
    run = typed.submit(*inputs)
    local = typed.run(*inputs)
    run.wait(quiet=True)
    for name in ("all", "one", "each"):
        if local[name] != run[name]:
            sys.exit(f"{name} differs:\nhere    {local[name]}\ncluster {run[name]}")
    print(*run["all"], run["one"], *run["windows.hours.value"], sep="\n")
