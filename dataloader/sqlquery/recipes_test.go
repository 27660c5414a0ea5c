package sqlquery

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/test/python"
)

// recipes returns the queries of the guide, by heading.
func recipes(t testing.TB) map[string]string {
	t.Helper()
	guide, err := os.ReadFile("../../docs/guides/sqlite.md")
	if err != nil {
		t.Fatal(err)
	}
	found := make(map[string]string)
	for _, match := range regexp.MustCompile("(?s)\n### ([^\n]+)\n.*?```sql\n(.*?)```").FindAllStringSubmatch(string(guide), -1) {
		found[match[1]] = match[2]
	}
	if len(found) == 0 {
		t.Fatal("the guide has no recipes")
	}
	return found
}

// shop returns the tables of the recipes. The number of products is fixed, so the prices of each grow with the orders.
func shop(t testing.TB, orders int) []Table {
	r := rand.New(rand.NewPCG(5, 6))
	at := func() string {
		return time.Unix(1.77e9+r.Int64N(90*86400), 0).In(time.FixedZone("", 3600*r.IntN(3))).Format(time.RFC3339)
	}
	table := func(header string, records int, record func(i int) string) string {
		lines := []string{header}
		for i := range records {
			lines = append(lines, record(i))
		}
		return strings.Join(lines, "\n")
	}
	tables := writeTables(t, map[string]string{
		"customers.csv": table("customer,city", orders/20, func(i int) string { return fmt.Sprintf("c%d,city%d", i, i%7) }),
		"orders.csv": table("id,customer,product,amount,at", orders, func(i int) string {
			return fmt.Sprintf("%d,c%d,%d,%.2f,%s", i, r.IntN(orders/20), r.IntN(5), 200*r.Float64(), at())
		}),
		"prices.csv": table("product,at,price", orders/4, func(i int) string { return fmt.Sprintf("%d,%s,%d.5", i%5, at(), i) }),
	})
	tables[2].Indexes = [][]string{{"product", "at"}}
	return tables
}

// work returns the number of ticks that a query takes, which unlike its duration is the same in every run.
func work(t *testing.T, q Query) int64 {
	d, err := open(q, ":memory:", Host{Dir: t.TempDir(), Open: source.Open, Logger: slog.New(slog.DiscardHandler), Warnf: func(string, ...any) {}})
	if err != nil {
		t.Fatal(err)
	}
	defer d.conn.Close()
	result, err := d.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	result.Close()
	return d.ticks + 1
}

func TestWorkOfRecipesGrowsWithTheInput(t *testing.T) {
	small, large := shop(t, 400), shop(t, 4000)
	for name, query := range recipes(t) {
		if before, after := work(t, Query{Text: query, Tables: small}), work(t, Query{Text: query, Tables: large}); after > 15*before {
			t.Errorf("%s: ten times the records take %d ticks instead of %d", name, after, before)
		}
	}
	asOf := recipes(t)["As-of join (point-in-time lookup)"]
	indexed := work(t, Query{Text: asOf, Tables: small})
	small[2].Indexes = nil
	if work(t, Query{Text: asOf, Tables: small}) < 5*indexed {
		t.Error("the as-of join needs no index, so the guide is wrong or the work is not measured")
	}
}

func BenchmarkRecipes(b *testing.B) {
	for _, orders := range []int{100_000, 1_000_000} {
		tables := shop(b, orders)
		for name, query := range recipes(b) {
			b.Run(fmt.Sprintf("%s/orders=%d", strings.Fields(name)[0], orders), func(b *testing.B) {
				for b.Loop() {
					result, err := Run(context.Background(), Query{Text: query, Tables: tables}, Host{Dir: b.TempDir(), Open: source.Open, Logger: slog.New(slog.DiscardHandler), Warnf: func(string, ...any) {}})
					if err != nil {
						b.Fatal(err)
					}
					result.Close()
				}
			})
		}
	}
}

// DuckDB runs the same queries on the same seeded tables, which pyarrow writes. The values and the types must agree.
func TestPythonResultsMatchDuckDB(t *testing.T) {
	interpreter, dir := python.With(t, "duckdb", "pyarrow"), t.TempDir()
	script := func(command string) []byte {
		cmd := exec.Command(interpreter, "testdata/reference.py", command, dir)
		cmd.Stderr = t.Output()
		output, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v", command, err)
		}
		return output
	}
	var cases map[string]struct {
		Query string
		Types map[string]string
	}
	if err := json.Unmarshal(script("write"), &cases); err != nil {
		t.Fatal(err)
	}
	guide := recipes(t)
	for name := range guide {
		if _, ok := cases[name]; !ok {
			t.Errorf("the recipe %q has no reference", name)
		}
	}
	for _, format := range []string{"parquet", "csv", "jsonl"} {
		var tables []Table
		for _, name := range []string{"orders", "prices", "customers"} {
			tables = append(tables, tableAt(t, filepath.Join(dir, name+"."+format)))
		}
		tables[1].Indexes = [][]string{{"product", "at"}}
		tables = append(tables, tableAt(t, filepath.Join(dir, "typed.parquet")))
		for name, c := range cases {
			if c.Query == "" {
				c.Query = guide[name]
			}
			got, err := run(t.Context(), t, Query{Text: c.Query, Tables: tables, Types: c.Types, Parameters: parameters})
			if err != nil || got.warnings != nil {
				t.Fatalf("%s from %s: error %v, warnings %q", name, format, err, got.warnings)
			}
			got.save(t, filepath.Join(dir, name+" from "+format+".parquet"))
		}
	}
	script("compare")
}
