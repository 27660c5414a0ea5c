package program_test

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

// startupConfig runs a class of testdata/startup.py with a full sample.
func startupConfig(class, arguments string, maxRecords int) program.Config {
	s := schema(4, 3)
	s.Features[0].Scale = 2 // The check then looks for conversions to integers.
	b := batch(program.SampleRecords, s, 5)
	return program.Config{
		Program: model.Program{Class: "startup:" + class, Arguments: json.RawMessage(arguments)}, Schema: s, Seed: 3,
		Sample: model.Batch{Rows: b.Rows, Features: b.Features, Labels: b.Labels}, MaxRecords: maxRecords,
	}
}

// launch is start without Describe.
func launch(t *testing.T, cfg program.Config) *program.Program {
	t.Helper()
	cfg.Python, cfg.Dir, cfg.Output = python.With(t, "torch"), "testdata", t.Output()
	cfg.Parent = openParent(t, cfg.Python)
	p, err := program.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() })
	return p
}

func TestPythonCheckStaysWithinTheBatch(t *testing.T) {
	reference, unlimited := start(t, startupConfig("Narrow", `{"most": 32}`, 0))
	wantGraph, _, err := reference.Graph(t.Context(), unlimited)
	if err != nil {
		t.Fatal(err)
	}
	for _, records := range []int{1, 2, 3, 5} {
		cfg := startupConfig("Narrow", fmt.Sprintf(`{"most": %d}`, max(records, 2)), records)
		p, d := start(t, cfg)
		if graph, reason, err := p.Graph(t.Context(), d); err != nil || !slices.Equal(graph, wantGraph) {
			t.Errorf("batch %d: the graph differs: %s, %v", records, reason, err)
		}
		b := batch(records, cfg.Schema, 9)
		b.Labels[0] = 1
		if !slices.Equal(mustGradient(t, p, d.Start, b), mustGradient(t, reference, d.Start, b)) || len(d.Notes) > 0 {
			t.Errorf("batch %d: the gradient differs from that after a full check; notes: %q", records, d.Notes)
		}
	}
	start(t, startupConfig("Narrow", `{"most": 1}`, 1))
	if _, d := start(t, startupConfig("Narrow", `{"most": 2, "weighted": true}`, 2)); !strings.Contains(strings.Join(d.Notes, ""), "class weights") {
		t.Errorf("a weight of the last class went unnoticed: %q", d.Notes)
	}
}

func TestPythonProcessesShareOneCheck(t *testing.T) {
	for _, isLazy := range []bool{false, true} {
		cfg := startupConfig("Narrow", fmt.Sprintf(`{"most": 4, "lazy": %v}`, isLazy), 4)
		first, d := start(t, cfg)
		if (d.Findings == nil) != isLazy {
			t.Errorf("lazy state: %v, but the findings are %s", isLazy, d.Findings)
		}
		second := launch(t, cfg)
		if _, err := second.Join(t.Context(), d.Findings); err != nil {
			t.Fatal(err)
		}
		if err := second.Release(); err != nil {
			t.Fatal(err)
		}
		if b := batch(4, cfg.Schema, 9); !slices.Equal(mustGradient(t, first, d.Start, b), mustGradient(t, second, d.Start, b)) {
			t.Errorf("lazy state: %v, and the gradients differ", isLazy)
		}
	}
}

func TestPythonModuleIsMeasuredWithoutItsMemory(t *testing.T) {
	const layer = 4 << 20
	for _, test := range []struct {
		arguments string
		want      program.Size
		isBuilt   bool
	}{
		{`{"layers": 2}`, program.Size{Trained: layer, Largest: layer, Frozen: layer}, true},
		{`{"layers": 256}`, program.Size{Trained: 255 * layer, Largest: layer, Frozen: layer}, false},
		{`{"layers": 256, "loads": true}`, program.Size{Trained: 255 * layer, Largest: layer, Frozen: layer}, false},
		{`{"layers": 256, "reads": true}`, program.Size{Trained: 256 * layer, Largest: layer}, false},
	} {
		p := launch(t, startupConfig("Stack", test.arguments, 2))
		if size, isBuilt, err := p.Build(t.Context(), 2*layer); err != nil || size != test.want || isBuilt != test.isBuilt {
			t.Errorf("%s: got %+v, %v, %v", test.arguments, size, isBuilt, err)
		}
		if peak := statusBytes(t, p, "VmHWM"); peak >= 256*layer {
			t.Errorf("%s: the process used %d MiB", test.arguments, peak>>20)
		}
	}
}

func TestPythonStartupReturnsItsMemory(t *testing.T) {
	const size = 32 * 4 << 20
	use := func(layers int) (peak, kept int64) {
		p, d := start(t, startupConfig("Stack", fmt.Sprintf(`{"layers": %d}`, layers), 2))
		d.IsStored = true
		if _, reason, err := p.Graph(t.Context(), d); err != nil || reason != "" {
			t.Fatal(reason, err)
		}
		if err := p.Release(); err != nil {
			t.Fatal(err)
		}
		// The resident part of the libraries depends on the page cache, and on whether the process was forked.
		libraries := statusBytes(t, p, "RssFile")
		t.Logf("%d layers: %d MiB of libraries", layers, libraries>>20)
		return statusBytes(t, p, "VmHWM") - libraries, statusBytes(t, p, "RssAnon") + statusBytes(t, p, "RssShmem")
	}
	smallPeak, smallKept := use(2)
	peak, kept := use(34)
	// A training step has the parameters and their gradient.
	peak, kept = peak-smallPeak, kept-smallKept
	t.Logf("peak %d MiB, kept %d MiB", peak>>20, kept>>20)
	if peak > 5*size/2 || kept > size/4 {
		t.Errorf("for %d MiB of parameters, the process used %d MiB and kept %d MiB", size>>20, peak>>20, kept>>20)
	}
}

// statusBytes returns a field of a program's /proc/PID/status.
func statusBytes(t *testing.T, p *program.Program, field string) int64 {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(field + `:\s*(\d+) kB`).FindSubmatch(status)
	if match == nil {
		t.Skipf("the kernel does not report %s", field)
	}
	kib, _ := strconv.ParseInt(string(match[1]), 10, 64)
	return kib << 10
}
