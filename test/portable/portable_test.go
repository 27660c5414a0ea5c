package portable_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/portable"
	"github.com/weir-ml/weir/test/python"
)

// A module computes gradients, and its crash has a stack.
func TestPythonModuleOnPortablePaths(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "torch")
	const pkg = "./inference/program"
	tests := []string{"TestPythonRandomNumbersAreDeterministic", "TestPythonModuleErrorsAreReported/faults:Crashes"}
	command := exec.CommandContext(t.Context(), portable.Build(t, "test -c", pkg), "-test.v", "-test.run", strings.Join(tests, "|"))
	command.Dir, command.Env = filepath.Join("..", "..", pkg), append(os.Environ(), "WEIR_PYTHON="+interpreter)
	output, err := command.CombinedOutput()
	for _, test := range tests {
		if err != nil || !strings.Contains(string(output), "--- PASS: "+test) {
			t.Fatalf("%s has not passed: %v\n%s", test, err, output)
		}
	}
}
