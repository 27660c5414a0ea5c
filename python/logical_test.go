package python_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

func TestLogicalTimeInStepsAndWorkflows(t *testing.T) {
	const script = `
import datetime as dt, enum, os, warnings, weir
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

def error_of(function, *arguments):
    try:
        function(*arguments)
    except (TypeError, ValueError) as error:
        return str(error)
    return ""

if __name__ == "__main__":
    assert "start expects datetime, got run.date of type date" in error_of(mistaken.yaml)
    assert "expected a date and time" in error_of(kind_of(dt.datetime).read, "2026-03-29")
    Plan, Color = enum.Enum("Plan", {"A": "a"}), enum.Enum("Color", {"A": "a"})
    for expected, got in (dt.date, dt.datetime), (Plan, Color), (list[dt.datetime], tuple[dt.date | None, ...]):
        assert not kind_of(expected).accepts(kind_of(got)), (expected, got)
    for expected, got in (str, dt.date), (dt.date, str), (Plan | None, Plan), (list[Plan], tuple[Plan, ...]):
        assert kind_of(expected).accepts(kind_of(got)), (expected, got)
    assert "${run.interval_start}" in nightly.yaml() and "not run.backfill" in nightly.yaml(), nightly.yaml()
    os.environ.update(WEIR_RUN_TIME="2026-03-29T03:00:00+02:00", WEIR_INTERVAL_START="2026-03-28T03:00:00+01:00")
    assert nightly.run()["hours"] == 23
    os.environ.update(WEIR_RUN_ZONE="Europe/Berlin")
    run = weir.logical_time()
    assert run.interval_start + dt.timedelta(days=1) == run.interval_end == run.time, run
    assert run.interval_end - run.interval_start == dt.timedelta(hours=23), run
    for annotation, value in [
        (dict[int, float], {10: 1.5}),
        (dict[float, list[tuple[int, str]]], {0.5: [(1, "a")]}),
        (dict[bool, int] | None, {True: 1}),
        (dict[str, int], {"10": 1}),
        (list[float], [0.5, float("inf")]),
        (tuple[int, ...], (3, 4)),
        (tuple, (3, "a")),
    ]:
        kind = kind_of(annotation)
        assert kind.matches(value) and repr(kind.read(kind.write(value).replace("Infinity", '"Infinity"'))) == repr(value), annotation
    assert kind_of(list[float]).accepts(kind_of(list[int])) and kind_of(tuple[int, int] | str)
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        assert kind_of(dict[int, int]).read('{"a": 1}') == {"a": 1} and "key of type int" in str(caught[0].message)
    os.environ.update(WEIR_RUN_ID="r", WEIR_RUN_TIME="")  # as in a cached step
    try:
        raise SystemExit(f"a cached step got {weir.logical_time()}")
    except RuntimeError as error:
        assert "step cache" in str(error), error
`
	interpreter := python.System(t)
	packageDir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "nightly.py")
	if err := os.WriteFile(file, []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), interpreter, "-B", file)
	command.Env = append(os.Environ(), "PYTHONPATH="+packageDir)
	if output, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}
