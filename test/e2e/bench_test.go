package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestBenchmarksPrintWellFormedRows runs each benchmark for the shortest possible time and checks the format of its
// output, not the measurements.
func TestBenchmarksPrintWellFormedRows(t *testing.T) {
	// Not parallel: the benchmarks saturate the CPUs, and other tests would make leader changes more likely.
	binary := weirBinary(t)
	for _, arguments := range [][]string{
		{"kernel", "--only", "axpy"},
		{"data", "--only", "parquet"},
		{"ps", "--only", "p50"},
		{"train", filepath.Join("..", "..", "examples", "digits", "digits.yaml")},
		{"startup"},
		{"control", "--only", "start"},
	} {
		t.Run(arguments[0], func(t *testing.T) {
			arguments = slices.Concat([]string{"bench"}, arguments, []string{"--seconds", "0.001", "-o", "json"})
			r := run(t, binary, os.Environ(), arguments...)
			if r.code != 0 {
				t.Fatalf("exit code %d: %s", r.code, r.stderr)
			}
			var rows []struct {
				Name, Unit              string
				Value, Reference, Ratio float64
				Conditions              map[string]any
			}
			if err := json.Unmarshal([]byte(r.stdout), &rows); err != nil {
				t.Fatalf("%v:\n%s", err, r.stdout)
			}
			if len(rows) == 0 {
				t.Error("no rows")
			}
			for _, row := range rows {
				if row.Name == "" || row.Unit == "" || !(row.Value > 0 && row.Reference > 0 && row.Ratio > 0) || len(row.Conditions) == 0 {
					t.Errorf("malformed row: %+v", row)
				}
			}
		})
	}
}
