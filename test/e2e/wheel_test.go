package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// machineWithoutGo is an empty home directory whose PATH has neither Go nor weir.
type machineWithoutGo struct{ dir string }

func (m machineWithoutGo) try(t *testing.T, environment []string, command ...string) (string, error) {
	t.Helper()
	program := exec.CommandContext(t.Context(), command[0], command[1:]...)
	program.Dir = m.dir
	program.Env = append([]string{"HOME=" + m.dir, "TMPDIR=" + m.dir, "PATH=" + m.dir, "AWS_EC2_METADATA_DISABLED=true"}, environment...)
	output, err := program.CombinedOutput()
	return string(output), err
}

func (m machineWithoutGo) run(t *testing.T, environment []string, command ...string) string {
	t.Helper()
	output, err := m.try(t, environment, command...)
	if err != nil {
		t.Fatalf("%q: %v\n%s", command, err, output)
	}
	return output
}

// buildWheel is the command that builds a wheel in the working directory.
func buildWheel(t *testing.T, interpreter string) []string {
	return []string{interpreter, "-m", "pip", "wheel", "--no-index", "--no-deps", "--no-build-isolation", absPath(t, "..", "..", "python")}
}

// readmeExample returns the Python example in the package's README.
func readmeExample(t *testing.T) string {
	t.Helper()
	readme, err := os.ReadFile(filepath.Join("..", "..", "python", "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	return string(regexp.MustCompile("(?s)```python\n(.*?)```").FindSubmatch(readme)[1])
}

// The wheel alone is enough to train and predict, in a virtual environment that is not activated.
func TestPythonWheelTrainsAndPredicts(t *testing.T) {
	interpreter, m := python.With(t, "setuptools", "pip"), machineWithoutGo{t.TempDir()}
	m.run(t, []string{"WEIR_BINARY=" + weirBinary(t)}, buildWheel(t, interpreter)...)
	wheels, _ := filepath.Glob(filepath.Join(m.dir, "*.whl")) // The pattern is valid.
	if len(wheels) != 1 || strings.HasSuffix(wheels[0], "-any.whl") {
		t.Fatalf("built %q, want one platform wheel", wheels)
	}
	m.run(t, nil, interpreter, "-m", "venv", "--without-pip", "venv")
	venv := filepath.Join(m.dir, "venv", "bin")
	m.run(t, nil, interpreter, "-m", "pip", "--python", venv+"/python", "install", "--quiet", "--no-compile", "--no-index", "--no-deps", wheels[0])
	table := "rooms,area,price\n"
	for i := range 300 {
		table += fmt.Sprintf("%d,%d,%d\n", i%5, i%37, i%5*20+i%37*3)
	}
	if err := os.WriteFile(filepath.Join(m.dir, "flats.csv"), []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}
	output := m.run(t, nil, venv+"/python", "-c", readmeExample(t))
	if !regexp.MustCompile(`(?s)console: http://127\.0\.0\.1:\d+/login\?code=.*\n\[\d+\.\d+\]\n$`).MatchString(output) {
		t.Errorf("the example printed no console link or no prediction:\n%s", output)
	}
	m.run(t, []string{"WEIR_ADDR=127.0.0.1:1", "WEIR_TEAM=other"}, venv+"/python", absPath(t, "testdata", "devcluster.py"))
}

func TestPythonWheelWithoutGo(t *testing.T) {
	t.Parallel()
	interpreter, m := python.With(t, "setuptools", "pip"), machineWithoutGo{t.TempDir()}
	output, err := m.try(t, nil, buildWheel(t, interpreter)...)
	if err == nil || !strings.Contains(output, "needs Go") || !strings.Contains(output, "WEIR_BINARY=none") {
		t.Errorf("a build without Go must fail and name both remedies: %v\n%s", err, output)
	}
	// The tag follows from the binary, not from the machine that builds the wheel.
	binary := filepath.Join(m.dir, "for-macos")
	if err := os.WriteFile(binary, []byte("\xcf\xfa\xed\xfe\x0c\x00\x00\x01"), 0o600); err != nil {
		t.Fatal(err)
	}
	if output := m.run(t, []string{"WEIR_BINARY=" + binary}, buildWheel(t, interpreter)...); !strings.Contains(output, "-py3-none-macosx_12_0_arm64.whl") {
		t.Errorf("wrong platform tag:\n%s", output)
	}
}
