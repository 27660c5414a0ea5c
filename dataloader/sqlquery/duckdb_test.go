package sqlquery

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/test/python"
)

var testEngine = DuckDB{Version: "2.0.1"}

// features runs a command of testdata/features.py, and makes the engine use the same interpreter.
func features(t *testing.T, command, dir string) {
	t.Helper()
	interpreter := python.With(t, "duckdb", "pyarrow")
	t.Setenv("WEIR_PYTHON", interpreter)
	if output, err := exec.Command(interpreter, "testdata/features.py", command, dir).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, output)
	}
}

// runOn returns the result of a query on DuckDB, and its file.
func runOn(ctx context.Context, t *testing.T, e DuckDB, q Query) (o outcome, content []byte, err error) {
	result, err := e.Run(ctx, q, Host{Dir: t.TempDir(), Open: source.Open, Logger: slog.New(slog.DiscardHandler), Warnf: func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !strings.Contains(text, "does not read it") {
			o.warnings = append(o.warnings, text)
		}
	}})
	if err != nil {
		return o, nil, err
	}
	defer result.Close()
	if o.fields, err = result.Fields(ctx); err != nil {
		return o, nil, err
	}
	if err := result.Each(ctx, func(record []string) error {
		o.records = append(o.records, slices.Clone(record))
		return nil
	}); err != nil {
		return o, nil, err
	}
	content, err = io.ReadAll(result)
	return o, content, err
}

func TestPythonFeatureQueriesEqualDuckDB(t *testing.T) {
	dir := t.TempDir()
	features(t, "write", dir)
	text, err := os.ReadFile("testdata/features.sql")
	if err != nil {
		t.Fatal(err)
	}
	var tables []Table
	for _, name := range []string{"orders", "customers", "addresses", "costs"} {
		tables = append(tables, tableAt(t, filepath.Join(dir, name+".parquet")))
	}
	// One process runs all queries, each on a new connection, because starting it takes most of the time.
	process, err := startRunner(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer process.Stop()
	for i, query := range strings.Split(strings.TrimSpace(string(text)), "\n")[1:] {
		d, request, err := analyzeForDuckDB(Query{Text: query, Tables: tables}, Host{Open: source.Open, Warnf: func(string, ...any) {}})
		if err == nil {
			request.Version, request.MemoryBytes, request.Result = testEngine.Version, testEngine.bufferBytes(), fmt.Sprint(i, ".parquet")
			request.Tables, err = d.stageTables(t.Context(), dir)
		}
		if err == nil {
			err = process.Call(request, new(duckReply), 0)
		}
		if err != nil {
			t.Fatalf("%s: %v", query, err)
		}
	}
	features(t, "compare", dir)
}

func TestPythonDuckDBEngine(t *testing.T) {
	dir := t.TempDir()
	features(t, "write", dir)
	tables := append(writeTables(t, files), writeTables(t, map[string]string{"none.csv": "x\n"})[0], tableAt(t, filepath.Join(dir, "events")))
	declared := tables[len(tables)-1]
	declared.Name, declared.Types = "declared", map[string]string{"month": "integer"}
	tables = append(tables, declared)
	values := maps.Clone(parameters)
	values["names"], values["half"] = json.RawMessage(`["b", "c"]`), json.RawMessage(`0.5`)
	values["n"], values["days"], values["odd"] = json.RawMessage(`2`), json.RawMessage(`["2026-03-29"]`), json.RawMessage(`["b", "') --", "a"]`)
	values["mixed"] = json.RawMessage(`["a", "2026-03-29"]`)
	const shops = "(FROM (VALUES ('a'), ('2026-03-29')) v(s))"
	const textDays = "FROM (SELECT '2026-03-29' AS d) WHERE "
	outside := filepath.Join(dir, "costs.parquet")
	for _, c := range []struct{ name, query, declared, want string }{
		{
			"CSV has Weir's types", "FROM orders LIMIT 3", "", "integer,text,double,timestamptz,date,boolean,text " +
				"9007199254740993,a,1.5,2026-03-29T00:30:00Z,2026-03-29,true,007;2,b,20.0,2026-03-29T01:00:00Z,2026-03-29,false,NA;3,a,,2026-03-28T23:00:00.25Z,2026-03-28,,12",
		},
		{"unnamed columns are not read", "SELECT code FROM customers", "", "text 7;8"},
		{"a comment after the semicolon", "SELECT code FROM customers; -- done", "", "text 7;8"},
		{"a mistyped table", "FROM ordrs", "", "the step's tables are"},
		{"a column without values", "SELECT count(*) FROM none WHERE x > 1", "", "integer 0"},
		{
			"partitions, NaN and INT96", "SELECT score IS NULL, note IS NULL, seen, added, month, day FROM events", "",
			"boolean,boolean,timestamptz,text,text,date false,false,2026-01-01T00:00:00Z,,01,2026-01-05;true,false,2026-01-01T00:00:00Z,x,02,2026-02-05",
		},
		{"declared input types", "SELECT sum(month) FROM declared", "", "integer 3"},
		{
			"parameters", "SELECT :big a, :yes b, :name c, :none IS NULL d, :end - INTERVAL :half DAY * 0 e, $day + 1 f, :half g", "",
			"integer,boolean,text,boolean,timestamptz,date,double 9007199254740993,true,a' OR 1 --,true,2026-03-29T01:00:00Z,2026-03-30,0.5",
		},
		{"lists", "SELECT id FROM orders WHERE id IN :ids AND customer IN (SELECT value FROM json_each(:names))", "", "integer 2"},
		{"a parameter in a pivot", `PIVOT (FROM orders WHERE "at" < :end) ON customer USING count(*) GROUP BY day ORDER BY day`, "", "date,integer 2026-03-28,1;2026-03-29,1"},
		{"a list in a pivot", "PIVOT (SELECT 'a' AS s) ON s IN :odd USING count(*)", "", "integer,integer,integer 0,0,1"},
		{"a list in a standard pivot", "FROM (SELECT 4 AS k) PIVOT (count(*) FOR k IN :ids)", "", "integer,integer 0,1"},
		{
			"constants", `SELECT count(*), :half::DECIMAL(9, :n)::VARCHAR, (SELECT count(*) FROM (FROM range(100) LIMIT :n PERCENT)) AS few
				FROM range(9) TABLESAMPLE reservoir(:n ROWS) REPEATABLE (:n), range(9) USING SAMPLE :n ROWS (reservoir, :n)`, "", "integer,text,integer 2,0.50,2",
		},
		{"text and a date", textDays + "d >= :day", "", "as in day::DATE"},
		{"text and a list of dates", textDays + "d IN :days", "", "as in day::DATE, or keep the parameter as text with :days::VARCHAR[]"},
		{"text and an instant", textDays + "d BETWEEN :end AND :end", "", "as in day::TIMESTAMPTZ"},
		{"a mixed list", "SELECT count(*) FROM " + shops + " WHERE s IN :mixed", "", "integer 2"},
		{"a mixed list in a pivot", "PIVOT " + shops + " ON s IN :mixed USING count(*)", "", "integer,integer 1,1"},
		{"other text and a date", "FROM " + shops + " WHERE s = :day", "", "as text with :day::VARCHAR"},
		{"other text and an instant", "FROM " + shops + " WHERE s = :end", "", "as text with strftime(:end, FORMAT)"},
		{"other text and dates in a pivot", "PIVOT " + shops + " ON s IN :days USING count(*)", "", "integer 1"},
		{"dates as text", "FROM " + shops + " WHERE s = :day::VARCHAR AND s IN :days::VARCHAR[] AND s > strftime(:end, '%Y')", "", "text 2026-03-29"},
		{"text that is cast", textDays + "d::DATE >= :day AND d::DATE IN :days", "", "text 2026-03-29"},
		{"a sum is exact", "SELECT sum(id) FROM orders", "", "integer 9007199254741002"},
		{"a sum overflows", "SELECT sum(id) * 10000 AS v FROM orders", "", "result column v: 90071992547410020000 exceeds 64 bits"},
		{"a declared type", "SELECT 1 AS v", "boolean", "boolean true"},
		{"a declared type does not round", "SELECT 1.5 AS v", "integer", "1.5 is not of the declared type integer"},
		{"an unknown declared column", "SELECT 1 AS w", "integer", `types: unknown column "v"`},
		{"an interval", "SELECT INTERVAL 1 DAY AS v", "", "write epoch(x)"},
		{"equal names", "SELECT 1 AS v, 2 AS V", "", "two columns named"},
		{"another file", "FROM '" + outside + "'", "", "can read only the tables"},
		{"a change", "WITH a AS (SELECT 1) DELETE FROM events", "", "only a single SELECT"},
		{"an extension", "SELECT stem('cats', 'english')", "", "Only the extensions"},
		{"settings", "SELECT setting FROM pg_settings WHERE name IN ('autoinstall_known_extensions', 'enable_external_access', 'threads') ORDER BY name", "", "text false;false;1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			q := Query{Text: c.query, Tables: tables, Parameters: values}
			if c.declared != "" {
				q.Types = map[string]string{"v": c.declared}
			}
			got, _, err := runOn(t.Context(), t, testEngine, q)
			if (err == nil && got.types()+" "+got.rows() != c.want) || (err != nil && (!strings.Contains(err.Error(), c.want) || IsProcessError(err))) {
				t.Errorf("got %s %s, error %v; want %s", got.types(), got.rows(), err, c.want)
			}
		})
	}
	t.Run("the same bytes", func(t *testing.T) {
		q := Query{Text: "SELECT range % 1000 AS k, sum(random()) AS x FROM (FROM range(400000) USING SAMPLE 50% (bernoulli, 1)) GROUP BY k"}
		_, first, err := runOn(t.Context(), t, testEngine, q)
		if _, second, _ := runOn(t.Context(), t, DuckDB{Version: testEngine.Version, MemoryBytes: 4 << 30}, q); err != nil || !slices.Equal(first, second) {
			t.Errorf("two runs differ; error %v", err)
		}
	})
	t.Run("memory", func(t *testing.T) {
		small := DuckDB{Version: testEngine.Version, MemoryBytes: 192 << 20}
		got, _, err := runOn(t.Context(), t, small, Query{Text: "SELECT count(*) FROM (SELECT DISTINCT range FROM range(3000000))"})
		if err != nil || got.rows() != "3000000" || !strings.Contains(fmt.Sprint(got.warnings), "spilled") {
			t.Errorf("got %s, warnings %q, error %v", got.rows(), got.warnings, err)
		}
		if _, _, err := runOn(t.Context(), t, small, Query{Text: "SELECT len(list(range)) FROM range(20000000)"}); !strings.Contains(fmt.Sprint(err), "raise resources.memory") {
			t.Errorf("got error %v", err)
		}
	})
	t.Run("another version", func(t *testing.T) {
		if _, _, err := runOn(t.Context(), t, DuckDB{Version: "1.0.0"}, Query{Text: "SELECT 1"}); !strings.Contains(fmt.Sprint(err), "add duckdb==1.0.0") {
			t.Errorf("got error %v", err)
		}
	})
	t.Run("cancellation", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, _, err := runOn(ctx, t, testEngine, Query{Text: "SELECT sum(hash(range)) FROM range(1000000000000000)"}); err == nil {
			t.Error("the query succeeded")
		}
	})
	t.Run("recipes of the guide", func(t *testing.T) {
		guide, err := os.ReadFile("../../docs/guides/sql.md")
		recipes := regexp.MustCompile("(?s)```sql\n(.*?)```").FindAllStringSubmatch(string(guide), -1)
		if len(recipes) == 0 {
			t.Fatalf("no recipes; error %v", err)
		}
		for _, recipe := range recipes {
			if got, _, err := runOn(t.Context(), t, testEngine, Query{Text: recipe[1], Tables: shop(t, 100)}); err != nil || len(got.records) == 0 {
				t.Errorf("%s: got %d records, error %v", recipe[1], len(got.records), err)
			}
		}
	})
}

func TestDuckDBWithoutPython(t *testing.T) {
	t.Setenv("WEIR_PYTHON", filepath.Join(t.TempDir(), "python3"))
	if _, _, err := runOn(t.Context(), t, testEngine, Query{Text: "SELECT 1"}); !strings.Contains(fmt.Sprint(err), "install Python 3.11") {
		t.Errorf("got error %v", err)
	}
}

func TestCheckDuckDB(t *testing.T) {
	tables := []Table{{Name: "t", Columns: []string{"a", "localtime"}}}
	for query, want := range map[string]string{
		"(FROM t); -- :x": "",
		"SELECT a::DATE, a[:n], a[m:n], {'k':a}, ':x' FROM t": "",
		"SELECT localtime, age(a, a), a.age(a) FROM t":        "",
		"":                                       "only a single SELECT",
		"INSTALL httpfs":                         "only a single SELECT",
		"SELECT 1; SELECT 2":                     "column 11: only a single SELECT",
		"SELECT :dy":                             `unknown parameter "dy"`,
		"SELECT now()":                           "current time",
		"SELECT current_date - a FROM t":         "current time",
		"SELECT age(a) FROM t":                   "current time",
		"FROM t USING SAMPLE 10% (bernoulli), t": "no seed",
		"FROM t TABLESAMPLE reservoir(5 ROWS) REPEATABLE (1) USING SAMPLE 0.5% (system, 1)": "",
		"FROM t USING SAMPLE :name ROWS (reservoir, 1)":                                     "set it to a number",
		"FROM t USING SAMPLE 1% (system, :ids)":                                             "set it to a number",
		"SELECT (FROM t USING SAMPLE 1% (system, :big)), :name":                             "",
		"SELECT uuid()":          "must be reproducible",
		"FROM duckdb_settings()": "must be reproducible",
	} {
		if err := CheckDuckDB(Query{Text: query, Tables: tables, Parameters: parameters}); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", query, err, want)
		}
	}
}

func FuzzTokens(f *testing.F) {
	for _, query := range []string{"SELECT CAST() / (a", "SELECT max(,) % .", "SELECT $a$ /* ", "SELECT json_each(:ids) )) \xff e'", "SELECT a AS a, date( AS b, b * 2"} {
		f.Add(query)
	}
	f.Fuzz(func(_ *testing.T, query string) {
		_ = CheckDuckDB(Query{Text: query, Parameters: parameters}) // It must only not panic.
		(&database{query: Query{Text: query}, tokens: tokenize(query), host: Host{Warnf: func(string, ...any) {}}}).warnOfDifferences()
	})
}

func TestPythonDuckDBOmitsHiddenColumns(t *testing.T) {
	t.Setenv("WEIR_PYTHON", python.With(t, "duckdb"))
	type row struct{ X, Internal int64 }
	path := filepath.Join(t.TempDir(), "changed.parquet")
	if err := parquet.WriteFile(path, []row{{1, 2}}); err != nil {
		t.Fatal(err)
	}
	table := tableAt(t, path)
	table.Columns = []string{"X"}
	table.Source.Files[0].Options = &dataloader.FileOptions{Hidden: []string{"Internal"}}
	got, _, err := runOn(t.Context(), t, testEngine, Query{Text: "SELECT * FROM changed", Tables: []Table{table}})
	if err != nil || fmt.Sprint(got.records) != "[[1]]" {
		t.Errorf("got %v, error %v", got.records, err)
	}
}
