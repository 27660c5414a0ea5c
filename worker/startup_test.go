package worker_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

// countedJob returns a job of testdata/loops/counted.py, and a function that lists the module's calls in a mode.
func countedJob(t *testing.T, arguments string) (g *gang, calls func(mode string) []string) {
	code, err := filepath.Abs("testdata/loops")
	if err != nil {
		t.Fatal(err)
	}
	scratch := t.TempDir()
	t.Setenv("WEIR_PYTHON", python.With(t, "torch"))
	t.Setenv("PYTHONPATH", code)
	t.Setenv("TMPDIR", scratch)
	config := trainConfig(t)
	config.Replicas, config.Batch, config.Epochs = 2, 8, 1
	config.Model = model.Spec{Program: &model.Program{Class: "counted:Counted", Arguments: json.RawMessage(arguments)}}
	g = newGang(t, config)
	g.spec.Edition = uint32(edition.Newest)
	return g, func(mode string) []string {
		files, _ := filepath.Glob(filepath.Join(scratch, "call-"+mode+"-*")) // The pattern is valid.
		return files
	}
}

func TestPythonModuleIsCheckedOncePerJob(t *testing.T) {
	g, calls := countedJob(t, "{}")
	g.begin(2, 1)
	g.wait()
	for mode, want := range map[string]int{"check": 1, "training": 2} {
		processes := make(map[int]bool)
		for _, file := range calls(mode) {
			var pid, records int
			if _, err := fmt.Sscanf(filepath.Base(file), "call-"+mode+"-%d-%d", &pid, &records); err != nil || records > g.config.Batch {
				t.Errorf("%s: %d records, %v", mode, records, err)
			}
			processes[pid] = true
		}
		if len(processes) != want {
			t.Errorf("%s: ran in %d processes, want %d", mode, len(processes), want)
		}
	}
}

func TestPythonModuleAsksForMemoryBeforeItRuns(t *testing.T) {
	g, calls := countedJob(t, `{"spare": 268435456}`)
	g.spec.Resources, g.spec.MemoryGrows = &weirv1.Resources{MemoryBytes: 1 << 30}, true
	g.begin(1, 1)
	if failure := <-g.failure; failure.GetNeededMemoryBytes() < 2<<30 || len(calls("*")) > 0 {
		t.Errorf("got %v after the calls %s", failure, strings.Join(calls("*"), ", "))
	}
	for _, tk := range g.tasks() {
		tk.kill()
	}
}

func TestScriptsAskForMemoryBeforeTheFirstStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newScriptGang(t, "one loop")
		g.spec.Resources, g.spec.MemoryGrows = &weirv1.Resources{MemoryBytes: 256 << 20}, true
		g.begin(1, 1)
		select {
		case failure := <-g.failure:
			if failure.GetNeededMemoryBytes() <= 256<<20 {
				t.Errorf("got %v", failure)
			}
		case <-g.outputs:
			t.Error("four scripts trained without asking for memory")
		}
		for _, tk := range g.tasks() {
			tk.kill()
		}
	})
}
