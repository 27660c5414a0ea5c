package parquet_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/test/python"
)

// DuckDB packs the differences of 32-bit integers in up to 33 bits, and PyArrow lets them wrap around.
func TestPythonDeltaEncodedIntegers(t *testing.T) {
	directory := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), python.With(t, "duckdb", "pyarrow"), "testdata/integers.py", directory).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	paths, err := filepath.Glob(filepath.Join(directory, "*.parquet"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("found no files: %v", err)
	}
	for _, path := range paths {
		var got, want [][]string
		if err := json.Unmarshal(mustRead(t, strings.TrimSuffix(path, "parquet")+"json"), &want); err != nil {
			t.Fatal(err)
		}
		s, columns := dataloader.Source{Files: []dataloader.File{{Path: path}}}, []string{"wide", "extreme", "unsigned", "short", "list"}
		err := s.Read(t.Context(), openBytes(mustRead(t, path)), columns, func(fields []string, _ *dataloader.Place) error {
			got = append(got, slices.Clone(fields))
			return nil
		})
		if err != nil || !slices.EqualFunc(got, want, slices.Equal) {
			t.Errorf("%s: its %d records differ from the %d that were written; error %v", filepath.Base(path), len(got), len(want), err)
		}
	}
}

func mustRead(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}
