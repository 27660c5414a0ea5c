package loopgen

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Workflow is a Case as a user would submit it.
type Workflow struct {
	// Files holds the sources by name. The workflow is main.yaml, or the function generated in main.py.
	Files map[string]string
	// Inputs holds the values that must be given, as JSON.
	Inputs map[string]string
}

// Write writes the files to a new directory, and returns it.
func (w Workflow) Write(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range w.Files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// Runner runs a workflow and returns its output "got" as JSON, or the error with which it was refused before it started. It
// must fail the test if the run fails.
type Runner func(t *testing.T, w Workflow) (got string, refusal error)

// Check runs count workflows, each in a subtest that is named after its seed. A workflow must yield the values of the model.
// If the model predicts a refusal, it must be refused with that advice, and is run again with the advice applied.
func Check(t *testing.T, language Language, count uint64, run Runner) {
	t.Helper()
	if count == 0 {
		t.Fatal("no workflow would be checked")
	}
	numRefusals := 0
	for seed := range count {
		t.Run(fmt.Sprintf("%s-%d", language, seed), func(t *testing.T) {
			c := generate(language, seed)
			defer func() {
				if t.Failed() {
					w := c.workflow()
					t.Logf("inputs %v\n%s", w.Inputs, w.Files["main."+string(language)])
				}
			}()
			for advice, fixed := c.refusal(); advice != ""; advice, fixed = c.refusal() {
				if got, err := run(t, c.workflow()); err == nil || !strings.Contains(err.Error(), advice) {
					t.Fatalf("got %s, %v; want the advice %q", got, err, advice)
				}
				c = fixed
				numRefusals++
			}
			got, err := run(t, c.workflow())
			if err != nil {
				t.Fatalf("refused: %v", err)
			}
			var decoded any
			if want := encode(c.result(0, mapping{})); json.Unmarshal([]byte(got), &decoded) != nil || encode(decoded) != want {
				t.Errorf("got %s; want %s", got, want)
			}
		})
	}
	t.Logf("%d workflows, with %d refusals whose advice was followed", count, numRefusals)
}

func (c Case) workflow() Workflow {
	w := Workflow{Inputs: make(map[string]string)}
	if c.language == Python {
		w.Files = c.pythonFiles()
	} else {
		w.Files = c.yamlFiles()
	}
	for level, l := range c.loops {
		if l.source == fromInput {
			w.Inputs[variableName(level)] = encode(l.values)
		}
	}
	return w
}
