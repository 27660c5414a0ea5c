package e2e

import (
	_ "embed"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const wordsSpec = `apiVersion: weir/v1
kind: Workflow
name: words
inputs: {text: {type: file, default: words.txt}, times: {type: integer, default: 1}}
steps:
  count: {operator: command, with: {command: [sh, count.sh, "${inputs.text}", "${inputs.times}"], files: {copy: copy.txt}}}
`

// countScript waits to be canceled if its factor is negative.
const countScript = `[ "$2" -ge 0 ] || exec sleep 600
cp "$1" copy.txt; echo counting; echo "{\"words\": $(($(wc -w < "$1") * $2))}" > "$WEIR_OUTPUTS"`

const reportingSpec = `apiVersion: weir/v1
kind: Workflow
name: taught
inputs: {package: {type: string}}
steps:
  fit: {operator: command, restarts: 1, with: {command: [python3, -c, "${inputs.package}"]}}
`

// reportingProgram reports metrics and writes its outputs. After its second step, a SIGTERM interrupts it once.
//
//go:embed testdata/programs/reporting.py
var reportingProgram string

// wordsProgram submits a workflow from a local directory, inspects the run, and triggers a validation error and a
// cancellation.
//
//go:embed testdata/programs/words.py
var wordsProgram string

// framesProgram submits data frames, whose temporary files do not outlive the program.
//
//go:embed testdata/programs/large_frames.py
var framesProgram string

//go:embed testdata/programs/submit_reporting.py
var submitReportingProgram string

func TestPythonSubmitMatchesCLI(t *testing.T) {
	t.Parallel()
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("SKIPPED: python3 is not installed")
	}
	c := pooledCluster(t)
	dir := t.TempDir()
	for name, content := range map[string]string{"words.yaml": wordsSpec, "count.sh": countScript, "words.txt": "one two three"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	path := absPath(t, "..", "..", "python")
	program := exec.CommandContext(t.Context(), python, "-c", wordsProgram)
	program.Dir = dir
	program.Env = append(c.environment, "PYTHONPATH="+path, "PYTHONDONTWRITEBYTECODE=1")
	var number strings.Builder
	program.Stderr = &number
	out, err := program.Output()
	const want = "6 one two three ['counting']\nTrue\nwords.yaml:1:1: the workflow has no input \"time\" (did you mean \"times\"?)\ncancelled\n"
	if err != nil || string(out) != want {
		t.Fatalf("%v\n%s%s\nwant\n%s", err, out, &number, want)
	}
	if err := os.Remove(filepath.Join(dir, "copy.txt")); err != nil {
		t.Fatal(err)
	}

	framed := exec.CommandContext(t.Context(), python, "-c", framesProgram)
	framed.Dir, framed.Env = dir, program.Env
	if out, err := framed.CombinedOutput(); err != nil || string(out) != "300000\nTrue\n" {
		t.Errorf("data frames: %v\n%s", err, out)
	}

	reporting := exec.CommandContext(t.Context(), python, "-c", submitReportingProgram, reportingSpec, strings.ReplaceAll(reportingProgram, "PACKAGE_PATH", path))
	reporting.Dir, reporting.Env = t.TempDir(), program.Env
	out, err = reporting.CombinedOutput()
	if want := "{'fit.names': ['a'], 'fit.steps': 3} [{'step': 1, 'loss': 6}, {'step': 2, 'loss': 3}, {'step': 3, 'loss': 2}]\n"; err != nil || string(out) != want {
		t.Errorf("%v\n%s\nwant\n%s", err, out, want)
	}

	// The CLI must upload the same code as the Python package, byte for byte.
	var code [2]struct {
		Code []struct{ Content struct{ Digest string } }
	}
	if r := c.weir(t, "submit", filepath.Join(dir, "words.yaml"), "--watch"); r.code != 0 {
		t.Fatalf("%+v", r)
	}
	for i, run := range []string{strings.TrimSpace(number.String()), "last"} {
		if err := json.Unmarshal([]byte(c.weir(t, "run", "show", run, "-o", "json").stdout), &code[i]); err != nil {
			t.Fatal(err)
		}
	}
	if len(code[0].Code) != 1 || len(code[1].Code) != 1 || code[0].Code[0] != code[1].Code[0] {
		t.Errorf("code %+v by Python, %+v by weir submit", code[0], code[1])
	}
}
