"""The logical time and data interval of a run. Start with `logical_time`."""

from __future__ import annotations

import datetime as dt
import os
import warnings
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from weir import graph
from weir.graph import Reference
from weir.kinds import Kind


@dataclass(frozen=True)
class LogicalTime:
    """The time that a run is for. Times are aware, with the UTC offset that the schedule's zone has at that instant.

    Attributes:
        time: The scheduled time, however late the run executes.
        date: The date of `time`.
        interval_start: The start of the data interval, which includes it: the previous scheduled time.
        interval_end: The end of the data interval, which excludes it.
        interval_start_date: The date of `interval_start`.
        interval_end_date: The date of `interval_end`.
        backfill: Whether a backfill chose the time.
    """

    time: dt.datetime
    date: dt.date
    interval_start: dt.datetime
    interval_end: dt.datetime
    interval_start_date: dt.date
    interval_end_date: dt.date
    backfill: bool


def logical_time() -> LogicalTime:
    """Return the logical time and data interval of the current run.

    In a `@weir.workflow` function, the attributes are references that can be passed to steps and used in `weir.when`.
    Outside a run, set `WEIR_RUN_TIME` and `WEIR_INTERVAL_START`; the default is the current time with an empty interval.

    Example:
        @weir.operator
        def ingest() -> weir.Table:
            run = weir.logical_time()
            return read_orders(since=run.interval_start, before=run.interval_end)

    Raises:
        RuntimeError: The step uses the step cache, so it must take the time as an argument.
    """
    if graph.is_tracing():
        kinds = {name: Kind("boolean" if name == "backfill" else "string") for name in LogicalTime.__dataclass_fields__}
        references: dict[str, Any] = {name: Reference(None, ("run", name), kind) for name, kind in kinds.items()}
        return LogicalTime(**references)
    time = os.environ.get("WEIR_RUN_TIME")
    if not time and "WEIR_RUN_ID" in os.environ:
        raise RuntimeError(
            "weir.logical_time: not available in a step that uses the step cache, or on nodes of an earlier release; "
            "call it in the workflow function and pass the value as an argument, or use ${run.time} in YAML"
        )
    if not time:
        warnings.warn(
            "weir.logical_time: outside a run, the time is now and the interval is empty; set WEIR_RUN_TIME and WEIR_INTERVAL_START",
            stacklevel=2,
        )
        time = dt.datetime.now(dt.UTC).isoformat(timespec="seconds")
    bounds = {name: os.environ.get(f"WEIR_{name.upper()}", time) for name in ("interval_start", "interval_end")}
    return parse({"time": time, **bounds, "backfill": os.environ.get("WEIR_BACKFILL") == "true"})


def parse(content: Mapping[str, Any]) -> LogicalTime:
    """Convert a logical time of the HTTP API."""
    time, start, end = (_instant(content[name]) for name in ("time", "interval_start", "interval_end"))
    return LogicalTime(time, time.date(), start, end, start.date(), end.date(), bool(content.get("backfill")))


def _instant(text: str) -> dt.datetime:
    instant = dt.datetime.fromisoformat(text)
    return instant if instant.tzinfo else instant.replace(tzinfo=dt.UTC)


def value_of(name: str) -> str | bool:
    """Return the value of ${run.NAME} in a local run."""
    value = getattr(logical_time(), name)
    return value if isinstance(value, bool) else format_time(value).replace("+00:00", "Z")


def format_time(time: str | dt.date | None) -> str:
    """Format a date or time for the HTTP API, which reads one without an offset in the schedule's zone."""
    return time.isoformat() if isinstance(time, dt.date) else time or ""
