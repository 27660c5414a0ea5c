import datetime as dt
import os

import pytest
import weir
from weir.kinds import kind_of


@weir.operator
def hours(start: dt.datetime, end: dt.datetime, day: dt.date) -> float:
    assert day == weir.logical_time().date == dt.date(2026, 3, 29)
    return (end - start) / dt.timedelta(hours=1)


@weir.workflow
def nightly():
    run = weir.logical_time()
    with weir.when(~run.backfill):
        return {"hours": hours(run.interval_start, run.interval_end, run.date)}


@weir.workflow
def mistaken():
    run = weir.logical_time()
    return hours(run.date, run.interval_end, run.date)


def test_date_is_not_a_datetime():
    with pytest.raises(TypeError, match="start expects datetime, got run.date of type date"):
        mistaken.yaml()
    with pytest.raises(ValueError, match="expected a date and time"):
        kind_of(dt.datetime).read("2026-03-29")


def test_interval_across_a_clock_change():
    assert "${run.interval_start}" in nightly.yaml() and "not run.backfill" in nightly.yaml(), nightly.yaml()
    os.environ.update(WEIR_RUN_TIME="2026-03-29T03:00:00+02:00", WEIR_INTERVAL_START="2026-03-28T03:00:00+01:00")
    assert nightly.run()["hours"] == 23
    os.environ.update(WEIR_RUN_ZONE="Europe/Berlin")
    run = weir.logical_time()
    assert run.interval_start + dt.timedelta(days=1) == run.interval_end == run.time, run
    assert run.interval_end - run.interval_start == dt.timedelta(hours=23), run


def test_cached_step_has_no_logical_time():
    os.environ.update(WEIR_RUN_ID="r", WEIR_RUN_TIME="")  # as in a cached step
    with pytest.raises(RuntimeError, match="step cache"):
        weir.logical_time()
