package python_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/test/python"
)

// The scanner is in Python, so each input is the seed of many random files.
func FuzzRequirementsScanner(f *testing.F) {
	interpreter := python.System(f)
	packageDir, err := os.Getwd()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(int64(1))
	f.Fuzz(func(t *testing.T, seed int64) {
		budget.FullOnly(t)
		command := exec.CommandContext(t.Context(), interpreter, "-B", filepath.Join(packageDir, "testdata", "requirements.py"), fmt.Sprint(seed))
		command.Dir, command.Env = t.TempDir(), append(os.Environ(), "PYTHONPATH="+packageDir)
		if output, err := command.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, output)
		}
	})
}
