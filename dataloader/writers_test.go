package dataloader

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

var (
	// The default range includes 972, for which PyArrow writes a page without entries.
	firstWriterSeed = flag.Int("writer-seed", 950, "seed of the first file of TestPythonParquetWriters")
	numWriterFiles  = flag.Int("writer-files", soak.Size(60, 2000), "number of files of TestPythonParquetWriters")
)

// PyArrow, DuckDB and Polars write random tables. Weir must decode every value as they do, in each of its three ways, and
// write a copy in which they find the same types and values. No file may be refused.
func TestPythonParquetWriters(t *testing.T) {
	interpreter, directory := python.With(t, "duckdb", "polars", "pyarrow"), t.TempDir()
	run := func(arguments ...string) {
		output, err := exec.CommandContext(t.Context(), interpreter, arguments...).CombinedOutput()
		t.Logf("%s: %s", arguments[0], output)
		if err != nil {
			t.Fatalf("%v; to repeat a seed, add -writer-seed SEED -writer-files 1", err)
		}
	}
	first, count := *firstWriterSeed, *numWriterFiles
	run("testdata/writers/generate.py", directory, strconv.Itoa(first), strconv.Itoa(count))
	for seed := first; seed < first+count; seed++ {
		if err := decodeAndCopy(t.Context(), filepath.Join(directory, strconv.Itoa(seed))); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
	run("testdata/writers/compare.py", directory)
}

// decodeAndCopy writes the files that compare.py expects beside stem.parquet.
func decodeAndCopy(ctx context.Context, stem string) error {
	content, err := os.ReadFile(stem + ".parquet")
	if err != nil {
		return err
	}
	source := Source{Files: []File{{Path: "a.parquet"}}, NestedAsJSON: true}
	open := func(context.Context, string) (Input, error) { return memoryInput{bytes.NewReader(content)}, nil }
	names, err := source.Names(ctx, open)
	if err != nil {
		return err
	}
	columns := make(map[string]decodedColumn)
	for _, name := range names {
		if columns[name], err = decodeColumn(ctx, open, source, name); err != nil {
			return err
		}
	}
	decoded, err := json.Marshal(columns)
	if err != nil {
		return err
	}
	copied, _, err := copyTable(ctx, open, source, "b.parquet")
	if err != nil {
		return fmt.Errorf("copy: %w", err)
	}
	return errors.Join(os.WriteFile(stem+".json", decoded, 0o600), os.WriteFile(stem+".copy", copied, 0o600))
}

// decodedColumn has a column as a module, a formula and a built-in model receive it.
type decodedColumn struct {
	JSON     []string  `json:"json"`
	Strings  []string  `json:"strings"`
	Features []float32 `json:"features"` // only the finite numbers
}

func decodeColumn(ctx context.Context, open Opener, source Source, name string) (decodedColumn, error) {
	column := decodedColumn{[]string{}, []string{}, []float32{}}
	source.copied = []bool{true, false}
	err := source.Read(ctx, open, []string{name, name}, func(fields []string, _ *Place) error {
		column.JSON, column.Strings = append(column.JSON, fields[0]), append(column.Strings, fields[1])
		return nil
	})
	bind := func(l *tabular.Layout) error {
		l.Bad = &tabular.BadRecords{Allowed: math.MaxInt}
		return l.Bind("", false, []string{name})
	}
	// This fails for lists and structs. If it fails for numbers, the comparison misses them.
	_, _ = scan(ctx, open, source.Files[0], source.rules(), bind, func(b *tabular.Block) error {
		column.Features = append(column.Features, b.Features...)
		return nil
	})
	return column, err
}
