package e2e

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/test/python"
)

// ordersTable returns 200 orders, one every ten hours from the start of 2026.
func ordersTable() string {
	lines := []string{"id,customer,amount,at"}
	for i := range 200 {
		at := time.Date(2026, 1, 1, 10*i, 0, 0, 0, time.UTC).In(time.FixedZone("", 3600))
		lines = append(lines, fmt.Sprintf("%d,%03d,%d.5,%s", i, i%7, i*37%200, at.Format(time.RFC3339)))
	}
	return strings.Join(lines, "\n")
}

const queryWorkflow = `apiVersion: weir/v1
kind: Workflow
name: queries
inputs:
  orders: {type: file, default: orders.csv}
  query: {type: file, default: query.sql}
steps:
  features:
    operator: sql
    with:
      tables: {orders: "${inputs.orders}"}
      file: ${inputs.query}
      parameters: {end: "${run.time}"}
      types: {is_large: boolean}
  check: {operator: check, with: {data: "${steps.features.table}", expect: [amount > 0]}}
  large: {operator: transform, with: {data: "${steps.features.table}", where: amount > 100}}
  split: {operator: split, with: {data: "${steps.features.table}", label: is_large, categories: [customer, hour(at)], missing: mean}}
  train: {operator: train, with: {data: "${steps.split.train}", epochs: 1, optimizer: {name: sgd, rate: 0.01}}}
  predict: {operator: predict, with: {data: "${steps.features.table}", model: "${steps.train.model}"}}
  lookback: # The query fails unless a child run gets the shifted time.
    each: [1]
    operator: sql
    with:
      parameters: {start: "${run.time - 1w}", end: "${run.time}"}
      query: SELECT iif(unixepoch(:end) - unixepoch(:start) = 604800, 1, 'wrong') AS ok
      types: {ok: boolean}
  unseen:
    operator: sql
    with:
      tables: {predictions: "${steps.predict.table}", train: "${steps.split.train}", test: "${steps.split.test}"}
      parameters: {all: "${steps.features.records}"}
      query: SELECT at FROM predictions JOIN (SELECT at FROM train UNION ALL SELECT at FROM test) USING (at) LIMIT :all
`

// Other operators read the result of a query and the reverse, and the step cache distinguishes the times of two runs.
func TestQueryInAWorkflow(t *testing.T) {
	t.Parallel()
	c, root := pooledCluster(t), t.TempDir()
	saveFiles(t, root, map[string]string{
		"orders.csv": ordersTable(), "queries.yaml": queryWorkflow,
		"query.sql": "SELECT customer, at, amount, amount > 100 AS is_large, lag(amount) OVER (PARTITION BY customer ORDER BY at) AS previous FROM orders WHERE at < :end",
		"endless.yaml": `{apiVersion: weir/v1, kind: Workflow, name: endless, steps: {count: {operator: sql, timeout: 2s, retries: 0,
  with: {query: "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"}}}}`,
	})
	for _, want := range []struct {
		time     string
		records  int
		isCached bool
	}{{"2026-02-11T17:00:00+01:00", 100, false}, {"2026-02-11T17:00:01+01:00", 101, false}, {"2026-02-11T17:00:00+01:00", 100, true}} {
		r := c.weir(t, "submit", filepath.Join(root, "queries.yaml"), "--time", want.time, "--watch", "-o", "json")
		var record runRecord
		if err := json.Unmarshal([]byte(r.stdout), &record); err != nil || r.code != 0 {
			t.Fatalf("exit code %d\n%s%s", r.code, r.stdout, r.stderr)
		}
		var records int
		record.step(t, "unseen").output(t, "records", &records)
		if isCached := len(record.step(t, "features").Tasks) == 0; records != want.records || isCached != want.isCached {
			t.Errorf("got %d records, cached %v; want %+v", records, isCached, want)
		}
	}
	if r := c.weir(t, "submit", filepath.Join(root, "endless.yaml"), "--watch"); r.code == 0 || !strings.Contains(r.stdout+r.stderr, "2s") {
		t.Errorf("the timeout did not end the query: exit code %d\n%s%s", r.code, r.stdout, r.stderr)
	}
}

//go:embed testdata/programs/sql_frames.py
var sqlFramesScript string

// The workflows of the guide and the example run as they are written, except that they need no package index: DuckDB is
// already installed, and the workflow in Python uses SQLite.
func TestPythonSQLGuide(t *testing.T) {
	t.Parallel()
	interpreter, root := python.With(t, "duckdb", "pandas", "pyarrow", "uv"), t.TempDir()
	c := newPythonCluster(t, interpreter)
	guide, err := os.ReadFile(absPath(t, "..", "..", "docs", "guides", "sql.md"))
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```(?:yaml|python)\n(.*?)```").FindAllStringSubmatch(string(guide), -1)
	example, err := os.ReadFile(absPath(t, "..", "..", "examples", "sql", "features.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	installed := strings.NewReplacer(
		"operator: sql\n", "operator: sql\n    python: {requirements: [], preinstalled: [duckdb]}\n",
		"../tips", absPath(t, "..", "..", "examples", "tips"),
		`engine="duckdb",`, "",
	)
	saveFiles(t, root, map[string]string{
		"orders.csv": ordersTable(), "example.yaml": installed.Replace(string(example)),
		"features.yaml": installed.Replace(blocks[0][1]) + `      to: week.csv
  check: {operator: check, with: {data: "${steps.features.table}", expect: [count() == 17, amount > 0]}}
`,
		"totals.py": "import pandas\nimport weir\n" + installed.Replace(blocks[1][1]) + "\n" + sqlFramesScript,
	})
	c.mustSucceed(t, filepath.Join(root, "features.yaml"), "--time", "2026-02-11T17:00:01+01:00")
	c.runPython(t, interpreter, root, "totals.py")
	c.mustSucceed(t, filepath.Join(root, "example.yaml"))
}
