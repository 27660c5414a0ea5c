package workflow

import (
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestCacheKeyOfQuery(t *testing.T) {
	key := func(day string, files ...*weirv1.InputFile) string {
		config := fmt.Sprintf(`{"tables": {"t": "/data/t.csv"}, "query": "SELECT * FROM t WHERE day = :day", "parameters": {"day": %q}}`, day)
		return ResultKey(&weirv1.Run{Edition: 3, Files: files}, &weirv1.Step{Operator: "sql", Reuse: true, Config: config})
	}
	file, changed := &weirv1.InputFile{Path: "/data/t.csv", Sha256: "aa"}, &weirv1.InputFile{Path: "/data/t.csv", Sha256: "bb"}
	if first := key("2026-03-01", file); first == "" || first == key("2026-03-02", file) || first == key("2026-03-01", changed) {
		t.Error("the key does not cover the parameters and the tables")
	}
	if key("2026-03-01") != "" {
		t.Error("a query has a key although the run has not recorded its table")
	}
}

func TestDuckDBHasItsOwnLockedEnvironment(t *testing.T) {
	compile := func(fields, settings string) (*Workflow, error) {
		return Compile("w.yaml", pythonHead+"python: {requirements: [pandas]}\nsteps: {q: {operator: sql, "+fields+"with: {query: SELECT 1, "+settings+"}}}", Options{})
	}
	keys := make(map[string]bool)
	for _, c := range []struct {
		fields, settings, lock, requirements string
		memory                               uint64
	}{
		{"", "", "", "[]", defaultMemory},
		{"", "engine: duckdb", "one", "[duckdb==2.0.1]", 1 << 30},
		{"", "engine: duckdb", "two", "[duckdb==2.0.1]", 1 << 30},
		{"resources: {memory: 2GiB}, ", "engine: duckdb", "one", "[duckdb==2.0.1]", 2 << 30},
		{"python: {requirements: [own]}, ", "engine: duckdb", "three", "[own]", 1 << 30},
	} {
		w, err := compile(c.fields, c.settings)
		if err != nil {
			t.Fatal(err)
		}
		run := new(weirv1.Run)
		w.Fill(run)
		step := run.Steps[0]
		run.Code = []*weirv1.CodeFolder{{Name: step.Python.GetName(), Content: &weirv1.Content{Digest: c.lock}}}
		key := ResultKey(run, step)
		if fmt.Sprint(step.Python.GetRequirements()) != c.requirements || step.Groups[0].Resources.MemoryBytes != c.memory {
			t.Errorf("%+v: got %v", c, step)
		}
		if key == "" || keys[key] {
			t.Errorf("%+v: the cache key %q is not its own", c, key)
		}
		keys[key] = true
	}
	if _, err := compile("", "engine: duckdb, indexes: {t: [a]}"); !strings.Contains(fmt.Sprint(err), "DuckDB needs no indexes") {
		t.Errorf("got error %v", err)
	}
}
