package lint

import (
	"cmp"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// TestReleasedPythonAPIIsIntact fails if a public module, name, class member or parameter of a release is missing, or
// if a parameter has moved or lost its default. testdata/python_api.py defines what is public.
func TestReleasedPythonAPIIsIntact(t *testing.T) {
	interpreter := python.System(t)
	source := filepath.Join(cmp.Or(*release, "../.."), "python", "weir")
	output, err := exec.CommandContext(t.Context(), interpreter, "testdata/python_api.py", source).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	features := make(map[string]bool)
	for line := range strings.Lines(string(output)) {
		features[strings.TrimSpace(line)] = true
	}
	checkReleased(t, "testdata/python_api.txt", features)
}
