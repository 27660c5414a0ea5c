package operator_test

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// cpuOf returns the CPU time that this process and its children spend in f.
func cpuOf(b *testing.B, f func()) time.Duration {
	total := func() (sum time.Duration) {
		for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
			var usage syscall.Rusage
			if err := syscall.Getrusage(who, &usage); err != nil {
				b.Fatal(err)
			}
			sum += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
		}
		return sum
	}
	before := total()
	f()
	return total() - before
}

// BenchmarkDuckDB compares the CPU time of the operator with that of DuckDB alone, with its default settings, on a million
// rows from Parquet to Parquet. The ratio excludes the start-up of both, which is the time for SELECT 1.
func BenchmarkDuckDB(b *testing.B) {
	interpreter, dir := plugin.Interpreter(), b.TempDir()
	if err := exec.Command(interpreter, "-c", "import duckdb").Run(); err != nil {
		b.Skip("set WEIR_PYTHON to an interpreter that has DuckDB")
	}
	alone := func(query, to string) {
		cmd := exec.Command(interpreter, "-c", "import sys, duckdb; duckdb.sql(sys.argv[1]).write_parquet(sys.argv[2])",
			"WITH orders AS NOT MATERIALIZED (FROM 'orders.parquet') "+query, to)
		cmd.Dir = dir
		if output, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("%v\n%s", err, output)
		}
	}
	inStep := func(query string) {
		store, err := blob.Open(b.Context(), "file://"+b.TempDir())
		if err != nil {
			b.Fatal(err)
		}
		defer store.Close()
		tables := map[string]string{"orders": filepath.Join(dir, "orders.parquet")}
		step := newStep(b, store, workflow.SQLConfig{Engine: workflow.EngineDuckDB, Query: query, Tables: tables, To: "table.parquet"})
		step.Spec.Edition = uint32(edition.Newest)
		if _, err := operator.SQL(b.Context(), step); err != nil {
			b.Fatal(err)
		}
	}
	alone(`SELECT range AS id, 'c' || hash(range) % 50000 AS customer, hash(range, 1) % 20000 / 100 AS amount,
		to_timestamp(1.77e9 + hash(range, 2) % 8000000) AS placed FROM range(1000000)`, "orders.parquet")
	for _, c := range []struct{ name, query string }{
		{"copy", "SELECT *, ln(1 + amount) AS scaled FROM orders"},
		{"group", "SELECT customer, count(*) AS n, avg(amount) AS mean, median(amount) AS median FROM orders GROUP BY ALL"},
		{"lag", "SELECT id, lag(amount) OVER (PARTITION BY customer ORDER BY placed, id) AS previous FROM orders"},
		{"rolling", "SELECT id, avg(amount) OVER (PARTITION BY customer ORDER BY placed RANGE INTERVAL 7 DAYS PRECEDING) AS mean FROM orders"},
		{"asof", "SELECT a.id, b.amount FROM orders a ASOF LEFT JOIN orders b ON a.customer = b.customer AND a.placed > b.placed"},
	} {
		b.Run(c.name, func(b *testing.B) {
			var step, stepStart, own, ownStart time.Duration
			for b.Loop() {
				step += cpuOf(b, func() { inStep(c.query) })
				stepStart += cpuOf(b, func() { inStep("SELECT 1") })
				own += cpuOf(b, func() { alone(c.query, "result.parquet") })
				ownStart += cpuOf(b, func() { alone("SELECT 1", "result.parquet") })
			}
			b.ReportMetric((step-stepStart).Seconds()/float64(b.N), "step-cpu-s")
			b.ReportMetric((own-ownStart).Seconds()/float64(b.N), "duckdb-cpu-s")
			b.ReportMetric(stepStart.Seconds()/float64(b.N), "start-cpu-s")
			b.ReportMetric(float64(step-stepStart)/float64(own-ownStart), "ratio")
		})
	}
}
