"""Schedules and their backfills. Start with `Schedule`."""

from __future__ import annotations

import datetime as dt
import warnings
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from time import sleep
from typing import Any
from urllib.parse import quote

from weir import logical
from weir._client.transport import API
from weir.errors import NotFound
from weir.logical import LogicalTime, format_time

POLL_SECONDS = 1
PAGE_INTERVALS = 1000


@dataclass(frozen=True)
class Interval:
    """A logical time of a schedule, with its current run: an active one, or else the one that ended last.

    Attributes:
        logical_time: The time and the data interval.
        run: The run number, or None if the time has no run.
        state: The state of the run, or else `"queued"` or `"no run"`.
        steps: The state of each step, by name.
        failure: Why the run failed.
        dropped: Why the schedule started no run for this time, such as `"overlap"` or `"paused"`; otherwise empty.
        outdated: Which input files were replaced, added or removed after the run read them; otherwise empty.
    """

    logical_time: LogicalTime
    run: int | None
    state: str
    steps: dict[str, str]
    failure: str
    dropped: str = ""
    outdated: str = ""


@dataclass(frozen=True)
class Backfill:
    """The progress of a backfill, in numbers of intervals.

    Attributes:
        total: The intervals in the range.
        succeeded: Those whose run succeeded.
        failed: Those whose run failed.
        cancelled: Those whose run was canceled.
        skipped: Those that had succeeded or were active, or that were not outdated.
        running: Those whose run is active.
        ended: Whether the backfill has ended.
        stopped: Why the backfill did not reach the end of its range.
        planned: In a dry run, the first 1,000 intervals that would run.
        outdated: In a dry run, the first 1,000 outdated intervals of the range, whether or not they would run.
    """

    total: int
    succeeded: int
    failed: int
    cancelled: int
    skipped: int
    running: int
    ended: bool
    stopped: str
    planned: tuple[LogicalTime, ...] = ()
    outdated: tuple[Interval, ...] = ()


def _interval(row: dict[str, Any], steps: Iterable[str]) -> Interval:
    state = row["state"] if row.get("runs") else "queued" if row.get("queued") else "no run"
    states = {name: row["steps"][name] for name in steps if name in row.get("steps", {})}
    time, dropped = logical.parse(row["logical_time"]), row.get("dropped", "").replace("unspecified", "")
    return Interval(time, row.get("run_number") or None, state, states, row.get("failure", ""), dropped, row.get("outdated", ""))


def _backfill(content: dict[str, Any], planned: tuple[LogicalTime, ...] = (), outdated: tuple[Interval, ...] = ()) -> Backfill:
    counts: dict[str, Any] = {name: content.get(name, 0) for name in ("total", "succeeded", "failed", "cancelled", "skipped")}
    running, ended = len(content.get("active", ())), bool(content.get("ended_at"))
    return Backfill(**counts, running=running, ended=ended, stopped=content.get("stopped", ""), planned=planned, outdated=outdated)


class Schedule:
    """A schedule on a cluster. Dates, and times without an offset, are in the schedule's zone.

    Attributes:
        name: The name of the schedule and its workflow.
    """

    def __init__(self, cluster: API, name: str) -> None:
        self.name, self._cluster, self._path = name, cluster, f"/schedules/{quote(name, safe='')}"

    def describe(self) -> dict[str, Any]:
        """Return the current state of the schedule, as `weir schedule ls -o json` prints it."""
        found: list[dict[str, Any]] = self._cluster.call("GET", self._path).get("schedules", [])
        if not found:
            raise NotFound(404, f"schedule {self.name!r} not found")
        return found[0]

    def trigger(self, time: str | dt.date | None = None) -> None:
        """Start a run now.

        Args:
            time: The logical time of the run. A date means its first scheduled time. Defaults to now.
        """
        self._cluster.call("POST", f"{self._path}/trigger", {"time": format_time(time)} if time else None)

    def pause(self) -> None:
        """Pause the schedule."""
        self._cluster.call("POST", f"{self._path}/pause")

    def resume(self) -> None:
        """Resume the schedule."""
        self._cluster.call("POST", f"{self._path}/resume")

    def remove(self) -> None:
        """Remove the schedule. Its runs are kept."""
        self._cluster.call("POST", f"{self._path}/remove")

    def backfill(
        self,
        first: str | dt.date | None = None,
        last: str | dt.date | None = None,
        *,
        concurrency: int = 1,
        rerun: bool = False,
        outdated: bool = False,
        dry_run: bool = False,
    ) -> Backfill:
        """Start one run for each scheduled time in a range, oldest first. Call `wait_for_backfill` for the outcome.

        Args:
            first: The first date or time. Required unless `outdated` is set.
            last: The last date or time, which is included. Defaults to now.
            concurrency: The maximum number of concurrent runs, up to 100.
            rerun: Whether to also run intervals that have succeeded or are active, and to bypass the step cache.
            outdated: Whether to run only the intervals whose input files have changed since their run. If there are
                none, no backfill starts, and the result has a `total` of 0.
            dry_run: Whether to return the plan without starting anything.
        """
        request = {"from": format_time(first), "to": format_time(last), "concurrency": concurrency, "rerun": rerun, "dry_run": dry_run}
        response = self._cluster.call("POST", f"{self._path}/backfill", request | ({"outdated": True} if outdated else {}))
        for warning in response.get("warnings", ()):
            warnings.warn(f"{self.name}: {warning}", stacklevel=2)
        rows = tuple(_interval(row, row.get("steps", ())) for row in response.get("outdated", ()))
        return _backfill(response["backfill"], tuple(map(logical.parse, response.get("planned", ()))), rows)

    def wait_for_backfill(self) -> Backfill:
        """Block until the current backfill has ended, and return its outcome. Failed runs raise no exception."""
        while content := self.describe().get("backfill"):
            if content.get("ended_at"):
                return _backfill(content)
            sleep(POLL_SECONDS)
        raise NotFound(404, f"schedule {self.name} has no backfill")

    def cancel_backfill(self) -> Backfill:
        """Stop the current backfill, and cancel its active runs."""
        return _backfill(self._cluster.call("DELETE", f"{self._path}/backfill")["backfill"])

    def intervals(self, first: str | dt.date | None = None, last: str | dt.date | None = None) -> Iterator[Interval]:
        """Yield the logical times of the schedule, newest first, including scheduled times that have no run.

        Args:
            first: The first date or time. Defaults to the beginning of the schedule's history.
            last: The last date or time, which is included.
        """
        query: dict[str, Any] = {"from": format_time(first), "to": format_time(last), "limit": PAGE_INTERVALS}
        while True:
            page = self._cluster.call("GET", f"{self._path}/intervals", **query)
            for warning in page.get("warnings", ()):
                warnings.warn(f"{self.name}: {warning}", stacklevel=2)
            yield from (_interval(row, page.get("steps", ())) for row in page.get("intervals", ()))
            if not page.get("next_to"):
                return
            query["to"] = page["next_to"]

    def __repr__(self) -> str:
        return f"Schedule({self.name!r})"
