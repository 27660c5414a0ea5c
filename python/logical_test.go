package python_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestLogicalTimeInStepsAndWorkflows(t *testing.T) {
	const script = `
import datetime as dt, os, weir

@weir.operator
def hours(start: dt.datetime, end: dt.datetime, day: dt.date) -> float:
    assert day == weir.logical_time().date == dt.date(2026, 3, 29)
    return (end - start) / dt.timedelta(hours=1)

@weir.workflow
def nightly():
    run = weir.logical_time()
    with weir.when(~run.backfill):
        return {"hours": hours(run.interval_start, run.interval_end, run.date)}

if __name__ == "__main__":
    assert "${run.interval_start}" in nightly.yaml() and "not run.backfill" in nightly.yaml(), nightly.yaml()
    os.environ.update(WEIR_RUN_TIME="2026-03-29T03:00:00+02:00", WEIR_INTERVAL_START="2026-03-28T03:00:00+01:00")
    assert nightly.run()["hours"] == 23
    os.environ.update(WEIR_RUN_ID="r", WEIR_RUN_TIME="")  # as in a cached step
    try:
        raise SystemExit(f"a cached step got {weir.logical_time()}")
    except RuntimeError as error:
        assert "step cache" in str(error), error
`
	interpreter, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("python3 is not installed")
	}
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
