package python_test

import (
	"os"
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// getrusage reports memory in KiB on Linux, and in bytes on macOS.
func TestPythonRuntimeReportsMemoryInBytes(t *testing.T) {
	const script = `
import os, resource, sys, types
from weir import runtime
for sys.platform, peak in ("linux", 2), ("darwin", 2048):
    resource.getrusage = lambda _: types.SimpleNamespace(ru_maxrss=peak)
    runtime.REQUESTS, requests = os.pipe()
    runtime.RESPONSES = os.dup(1)
    os.write(requests, b'{"verb": "stats"}\n')
    os.close(requests)
    runtime.serve(None)
`
	command := exec.CommandContext(t.Context(), python.With(t, "numpy"), "-c", script)
	command.Env = append(os.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	if output, err := command.CombinedOutput(); err != nil || string(output) != "{\"bytes\": 2048}\n{\"bytes\": 2048}\n" {
		t.Errorf("%v\n%s", err, output)
	}
}
