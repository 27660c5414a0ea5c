package e2e

import (
	"encoding/json"
	"fmt"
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
const reportingProgram = `
import sys; sys.path.insert(0, %q)
import os, signal, weir
checkpoint = weir.checkpoint()
step = checkpoint.load(0)
while step < 3 and not weir.should_stop():
    step += 1
    weir.report(step, loss=6 / step)
    checkpoint.save(step)
    if step == 2: os.kill(os.getpid(), signal.SIGTERM)
weir.output(steps=step)
weir.output(names=["a"])
`

// wordsProgram submits a workflow from a local directory, inspects the run, and triggers a validation error and a
// cancellation.
const wordsProgram = `
import sys
import weir

run = weir.submit("words.yaml", times=2).wait(quiet=True)
print(run["count.words"], run.save("count.copy").read_text(), [line.text for line in run.logs("count")])
print(weir.runs("workflow = 'words' and metrics.count.words = 6")[0]["number"] == run.number)
try:
    weir.submit("words.yaml", time=2)
except weir.Invalid as mistake:
    print(str(mistake).splitlines()[0])
try:
    weir.submit("words.yaml", text="/dev/null", times=-1).cancel().wait(quiet=True)
except weir.RunFailed as failure:
    print(failure.run.state)
print(run.number, file=sys.stderr)
`

// framesProgram submits data frames, whose temporary files do not outlive the program.
const framesProgram = `
import weir

class Frame:  # as pandas has them, and large
    columns = ["word"]
    def to_csv(self, path, index):
        self.path = path
        path.write_text("word " * 300_000)

frame = Frame()
run = weir.submit("words.yaml", text=frame).wait(quiet=True)
frame.path.unlink()
print(run.retry("count").wait(quiet=True)["count.words"])
again = weir.submit("words.yaml", text=Frame()).wait(quiet=True)
print(again.content["inputs"] == run.content["inputs"])
`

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

	reporting := exec.CommandContext(t.Context(), python, "-c", `
import sys, weir
run = weir.submit(sys.argv[1], package=sys.argv[2]).wait(quiet=True)
print(dict(run), run.points())`, reportingSpec, fmt.Sprintf(reportingProgram, path))
	reporting.Env = program.Env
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
