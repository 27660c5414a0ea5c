"""The logical time and data interval of a run. Start with `logical_time`."""

from __future__ import annotations

import datetime as dt
import os
import typing
import warnings
import zoneinfo
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from weir._workflow import graph
from weir._workflow.graph import Reference
from weir.kinds import ANY, kind_of

_UTC = dt.timezone.utc


@dataclass(frozen=True)
class LogicalTime:
    """The time that a run is for. Times are aware, in the schedule's zone.

    Adding a `timedelta` follows the wall clock, so midnight plus one day is midnight even if the clocks change.
    `interval_end - interval_start` is the elapsed time, such as 23 hours.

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
        kinds = {name: kind_of(annotation) or ANY for name, annotation in typing.get_type_hints(LogicalTime).items()}
        references: dict[str, Any] = {name: Reference(None, ("run", name), kind) for name, kind in kinds.items()}
        return LogicalTime(**references)
    time = os.environ.get("WEIR_RUN_TIME")
    if not time and "WEIR_RUN_ID" in os.environ:
        raise RuntimeError(
            "weir.logical_time: not available in a step that uses the step cache; "
            "call it in the workflow function and pass the value as an argument, or use ${run.time} in YAML"
        )
    if not time:
        warnings.warn(
            "weir.logical_time: outside a run, the time is now and the interval is empty; set WEIR_RUN_TIME and WEIR_INTERVAL_START",
            stacklevel=2,
        )
        time = dt.datetime.now(_UTC).isoformat(timespec="seconds")
    bounds = {name: os.environ.get(f"WEIR_{name.upper()}", time) for name in ("interval_start", "interval_end")}
    return parse({"time": time, **bounds, "zone": os.environ.get("WEIR_RUN_ZONE"), "backfill": os.environ.get("WEIR_BACKFILL") == "true"})


def parse(content: Mapping[str, Any]) -> LogicalTime:
    """Convert a logical time of the HTTP API."""
    # Python subtracts and compares wall clock times if they share a tzinfo object, so each instant gets its own.
    texts = [content[name] for name in ("time", "interval_start", "interval_end")]
    instants = {text: _instant(text, _zone(content.get("zone"))) for text in texts}
    time, start, end = (instants[text] for text in texts)
    return LogicalTime(time, time.date(), start, end, start.date(), end.date(), bool(content.get("backfill")))


def _zone(name: str | None) -> dt.tzinfo | None:
    """Return a new object for a time zone, or None if the UTC offset has to do."""
    if not name or name == "UTC":
        return None
    try:
        return zoneinfo.ZoneInfo.no_cache(name)
    except zoneinfo.ZoneInfoNotFoundError:
        warnings.warn(f"time zone {name}: not found, so times have fixed UTC offsets; install the tzdata package", stacklevel=2)
        return None


def _instant(text: str, zone: dt.tzinfo | None) -> dt.datetime:
    instant = dt.datetime.fromisoformat(text.replace("Z", "+00:00"))  # Python 3.10 does not read the Z.
    if not instant.tzinfo:
        return instant.replace(tzinfo=zone or _UTC)
    return instant.astimezone(zone) if zone else instant


def value_of(name: str) -> str | bool:
    """Return the value of ${run.NAME} in a local run."""
    value = getattr(logical_time(), name)
    return value if isinstance(value, bool) else format_time(value).replace("+00:00", "Z")


def format_time(time: str | dt.date | None) -> str:
    """Format a date or time for the HTTP API, which reads one without an offset in the schedule's zone."""
    return time.isoformat() if isinstance(time, dt.date) else time or ""
