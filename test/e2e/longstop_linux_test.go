package e2e

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/test/internal/clockshift"
)

func TestDevClusterIsHealthyAfterAMonthWithoutRunning(t *testing.T) {
	t.Parallel()
	directory := t.TempDir()
	past, err := clockshift.Copy(weirBinary(t), filepath.Join(t.TempDir(), "weir"), -35*24*time.Hour)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("SKIPPED: ", err)
	} else if err != nil {
		t.Fatal(err)
	}
	spec := absPath(t, "testdata", "stopped", "hello.yaml")
	c := startCluster(t, past.Path, directory)
	defer func() { c.close(t) }()
	c.mustSucceed(t, spec)
	c.close(t)

	c = startCluster(t, weirBinary(t), directory)
	c.mustSucceed(t, spec)
	t.Log(c.outputOrFail(t, "doctor"), c.outputOrFail(t, "doctor", "--cluster"))
	if log := c.outputOrFail(t, "run", "logs", "1"); !strings.Contains(log, "hello") {
		t.Errorf("the log of the old run is %q", log)
	}
}
