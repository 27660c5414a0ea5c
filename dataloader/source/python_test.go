package source_test

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

// Weir reads the same values, as strings and as features, as deltalake, pyarrow, DuckDB, polars, pandas and openpyxl
// read back from the tables that they wrote.
func TestPythonToolsReadTheSameTables(t *testing.T) {
	interpreter := python.With(t, "deltalake", "duckdb", "openpyxl", "pandas", "polars", "pyarrow")
	root, rounds := t.TempDir(), soak.Size("1", "10")
	command := exec.CommandContext(t.Context(), interpreter, "testdata/tables.py", root, "1", rounds)
	command.Stderr = os.Stderr
	output, err := command.Output()
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct {
		Name, Error string
		Read        dataloader.ReadOptions
		Rows        []map[string]any
	}
	if err := json.Unmarshal(output, &cases); err != nil || len(cases) == 0 {
		t.Fatal(err)
	}
	for _, c := range cases {
		t.Run(strings.TrimPrefix(c.Name, root+"/"), func(t *testing.T) {
			got, err := read(t, submit(t, c.Name), c.Name, c.Read)
			if c.Error != "" {
				wantError(t, err, c.Error)
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if want := slices.Sorted(maps.Keys(c.Rows[0])); !slices.Equal(slices.Sorted(slices.Values(got.names)), want) || len(got.rows) != len(c.Rows) {
				t.Fatalf("got %d records with %q, want %d with %q", len(got.rows), got.names, len(c.Rows), want)
			}
			byID := make(map[float64]map[string]any)
			for _, row := range c.Rows {
				byID[row["id"].(float64)] = row
			}
			checkNumbers(t, got, byID)
			for _, row := range got.rows {
				id, _ := strconv.ParseFloat(row[slices.Index(got.names, "id")], 64)
				for i, name := range got.names {
					if want, ok := byID[id][name]; !ok || !isValue(row[i], want) {
						t.Fatalf("id %v, column %s: got %q, want %v", id, name, row[i], want)
					}
				}
				delete(byID, id)
			}
		})
	}
	t.Logf("%d tables", len(cases))
}

func isValue(text string, want any) bool {
	switch want := want.(type) {
	case float64:
		x, err := strconv.ParseFloat(text, 64)
		return err == nil && x == want
	case bool:
		return text == strconv.FormatBool(want)
	case map[string]any:
		instant, _ := time.Parse(time.RFC3339Nano, want["time"].(string))
		return text == instant.UTC().Format(time.RFC3339Nano) || text == instant.Format("2006-01-02 15:04:05.999999999")
	case string:
		return text == want
	}
	markers := dataloader.Source{}.Markers()
	return markers.Missing(text, false)
}

// checkNumbers compares the numeric columns of a dataset, which take a different code path than strings.
func checkNumbers(t *testing.T, got records, byID map[float64]map[string]any) {
	t.Helper()
	const missingValue = -12345
	numeric := []string{"id", "price", "count", "year", "score", "noise", "share"}
	if len(got.rows) < 2 {
		return
	}
	ignored := slices.DeleteFunc(slices.Clone(got.names), func(name string) bool { return slices.Contains(numeric, name) })
	data, _, err := dataloader.Describe(t.Context(), source.Open, dataloader.Description{
		Edition: edition.Newest, Files: got.files, Label: "id", Predict: "number", Ignore: ignored, Normalize: "none",
		Missing: map[string]string{dataloader.AllColumns: strconv.Itoa(missingValue)},
	})
	if err != nil {
		t.Fatal(err)
	}
	var stored dataloader.Dataset // as a later step receives it
	if encoded, err := json.Marshal(data); err != nil || json.Unmarshal(encoded, &stored) != nil {
		t.Fatal(err)
	}
	table, err := dataloader.Open(t.Context(), source.Open, stored)
	if err != nil {
		t.Fatal(err)
	}
	features := stored.Schema.Features
	if table.Records() != len(byID) {
		t.Fatalf("the dataset has %d records, want %d", table.Records(), len(byID))
	}
	for _, name := range got.names {
		isFeature := slices.ContainsFunc(features, func(f model.Feature) bool { return f.Name == name })
		hasValues := slices.ContainsFunc(slices.Collect(maps.Values(byID)), func(row map[string]any) bool { return row[name] != nil })
		if !isFeature && hasValues && name != "id" && slices.Contains(numeric, name) && !slices.Contains(stored.UnusedDates, name) {
			t.Errorf("column %s is not a feature", name)
		}
	}
	batch := table.Block(0, table.Records())
	for row, id := range batch.Targets {
		for i, f := range features {
			want := cmp.Or[any](byID[float64(id)][f.Name], float64(missingValue)).(float64)
			// Text is rounded to float32 directly, and the reference through float64: at most one ulp apart.
			if x := batch.Features[row*len(features)+i]; math.Abs(float64(x)-want) > math.Abs(want)/(1<<23) {
				t.Fatalf("id %v, feature %s: got %v, want %v", id, f.Name, x, want)
			}
		}
	}
}
