package sqlquery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

var files = map[string]string{
	"orders.csv": `id,customer,amount,at,day,paid,zip
9007199254740993,a,1.5,2026-03-29T01:30:00+01:00,2026-03-29,True,007
2,b,20,2026-03-29T03:00:00+02:00,2026-03-29,False,NA
3,a,NA,2026-03-28T23:00:00.25Z,2026-03-28,,12
4,a,4,2026-03-30T00:00:00Z,2026-03-30,True,
`,
	"customers.jsonl": `{"customer": "a", "code": "7", "tags": ["x", "y"], "more": {"k": 1}}
{"customer": "c", "code": "8", "tags": []}
`,
	"odd.csv": `n,wide,us,local
1,99999999999999999999,1/5/2026,2026-03-01 10:00
2,1,2/5/2026,2026-03-01 11:00
x,2,3/5/2026,2026-03-02
`,
}

// tableAt returns the table in a file, named after it.
func tableAt(t testing.TB, path string) Table {
	t.Helper()
	found, err := source.New(nil, nil).Table(t.Context(), edition.Newest, dataloader.Preparation{}, path)
	if err != nil {
		t.Fatal(err)
	}
	name, _, _ := strings.Cut(filepath.Base(path), ".")
	table := Table{Name: name}
	if table.Source, err = dataloader.NewSource(found.Files, nil, nil); err != nil {
		t.Fatal(err)
	}
	if table.Columns, err = table.Source.Names(t.Context(), source.Open); err != nil {
		t.Fatal(err)
	}
	return table
}

func writeTables(t testing.TB, files map[string]string) (tables []Table) {
	t.Helper()
	dir := t.TempDir()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(files[name]), 0o600); err != nil {
			t.Fatal(err)
		}
		tables = append(tables, tableAt(t, filepath.Join(dir, name)))
	}
	return tables
}

// outcome is a result in a form that is easy to compare.
type outcome struct {
	fields   []dataloader.Field
	records  [][]string
	warnings []string
}

func (o outcome) types() string {
	var names []string
	for _, f := range o.fields {
		names = append(names, Type(f).String())
	}
	return strings.Join(names, ",")
}

func (o outcome) rows() string {
	var lines []string
	for _, record := range o.records {
		lines = append(lines, strings.Join(record, ","))
	}
	return strings.Join(lines, ";")
}

// save writes the result to a file in the format of its name.
func (o outcome) save(t testing.TB, path string) {
	t.Helper()
	encoder, err := dataloader.NewEncoder(filepath.Base(path), o.fields, model.NewMarkers(edition.Newest, []string{}))
	if err != nil {
		t.Fatal(err)
	}
	for _, record := range o.records {
		if err := encoder.Add(record); err != nil {
			t.Fatal(err)
		}
	}
	content, sectionErr := encoder.Section()
	end, endErr := encoder.End()
	if err := errors.Join(sectionErr, endErr, os.WriteFile(path, append(content, end...), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func run(ctx context.Context, t testing.TB, q Query) (o outcome, err error) {
	t.Helper()
	result, err := Run(ctx, q, Host{Dir: t.TempDir(), Open: source.Open, Logger: slog.New(slog.DiscardHandler), Warnf: func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !strings.Contains(text, "does not read it") {
			o.warnings = append(o.warnings, text)
		}
	}})
	if err != nil {
		return o, err
	}
	defer result.Close()
	o.fields = result.Fields
	err = result.Each(ctx, func(record []string) error {
		o.records = append(o.records, slices.Clone(record))
		return nil
	})
	return o, err
}

var parameters = map[string]json.RawMessage{
	"end": []byte(`"2026-03-29T03:00:00+02:00"`), "day": []byte(`"2026-03-29"`), "ids": []byte(`[2, 4]`),
	"big": []byte(`9007199254740993`), "yes": []byte(`true`), "name": []byte(`"a' OR 1 --"`), "none": []byte(`null`),
}

func TestResults(t *testing.T) {
	tables := writeTables(t, files)
	for _, c := range []struct{ name, query, types, rows string }{
		{
			"types are kept", "SELECT * FROM orders LIMIT 3", "integer,text,double,timestamptz,date,boolean,text",
			"9007199254740993,a,1.5,2026-03-29T00:30:00Z,2026-03-29,true,007;2,b,20.0,2026-03-29T01:00:00Z,2026-03-29,false,NA;3,a,,2026-03-28T23:00:00.25Z,2026-03-28,,12",
		},
		{"through subqueries and windows", "WITH w AS (SELECT paid, day, row_number() OVER (ORDER BY at) n FROM orders) SELECT * FROM w WHERE n = 2", "boolean,date,integer", "true,2026-03-29,2"},
		{"without records", "SELECT paid, at, id + 1 FROM orders WHERE 0", "boolean,timestamptz,text", ""},
		{"computed columns", "SELECT max(at), max(day), sum(amount), count(*), min(zip) FROM orders", "timestamptz,date,double,integer,text", "2026-03-30T00:00:00Z,2026-03-30,25.5,4,007"},
		{"an empty string", "SELECT '' || '', hash('') > 0", "text,integer", ",1"},
		{"a union widens", "SELECT paid FROM orders WHERE id = 2 UNION ALL SELECT 2.5", "double", "0.0;2.5"},
		{"JSON strings stay strings", "SELECT code FROM customers", "text", "7;8"},
		{"a count needs no column", "SELECT count(*) FROM customers", "integer", "2"},
		{"USING", "SELECT count(*) FROM orders JOIN customers USING (customer)", "integer", "3"},
		{"NATURAL", "SELECT count(*) FROM orders NATURAL JOIN (SELECT 'a' AS customer)", "integer", "3"},
		{"a count of a common table", "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5) SELECT count(*) FROM n; -- done", "integer", "5"},
		{"parameters", "SELECT :big, :yes, :name, :none IS NULL, :end", "integer,integer,text,integer,timestamptz", "9007199254740993,1,a' OR 1 --,1,2026-03-29T01:00:00Z"},
		{"a list parameter", "SELECT id FROM orders WHERE id IN (SELECT value FROM json_each(:ids))", "integer", "2;4"},
		{"an instant parameter", "SELECT count(*) FILTER (WHERE at < :end), count(*) FILTER (WHERE at = :end) FROM orders", "integer,integer", "2,1"},
		{"a date is its midnight", "SELECT id FROM orders WHERE at = '2026-03-30' AND day = '2026-03-30T00:00'", "integer", "4"},
		{"a literal and a function", "SELECT max(at) = '2026-03-30T02:00+02:00', max(at) <= '2026-03-30', min(at) > '2026-03-28T22:59:59Z' FROM orders", "integer,integer,integer", "1,1,1"},
		{"a literal in a list", "SELECT id FROM orders WHERE coalesce(at, 0) IN ('2026-03-29T03:00:00+02:00', '2026-03-30')", "integer", "2;4"},
		{"a shifted parameter", "SELECT id FROM orders WHERE at >= datetime(:end, '-30 minutes') AND date(at) = :day ORDER BY at DESC", "integer", "2;9007199254740993"},
		{"a time as an alias", "SELECT 1 AS '2026-01-01', count(*) '2026-01-02', 2 '2026-01-03'", "integer,integer,integer", "1,1,2"},
		{
			"zones", "SELECT time(to_local(:end, 'Europe/Berlin')), time(to_utc('2026-10-25 02:30', 'Europe/Berlin')), time(to_utc('2026-03-29 02:30', 'Europe/Berlin')), time(to_utc('2026-03-29 12:00', 'Europe/Berlin'))",
			"text,text,text,text", "03:00:00,00:30:00,01:30:00,10:00:00",
		},
		{"a large value leaves a window", "WITH v(i, x) AS (VALUES (1, 1e30), (2, 1), (3, 3), (4, NULL)) SELECT * FROM (SELECT i, variance(x) OVER (ORDER BY i ROWS 1 PRECEDING) FROM v) WHERE i > 2", "integer,double", "3,2.0;4,"},
		{"mathematics", "SELECT log10(1000), log2(8), log(3, 81), pow(2, 10), ln(0), exp(NULL), sin(0), cos(0)", "double,double,double,double,text,text,double,double", "3.0,3.0,4.0,1024.0,,,0.0,1.0"},
		{"bits that must not change", "SELECT hash('a', 1), exp(1.5), ln(7), sin(2), atan2(1, 3)", "integer,double,double,double,double", "196000139668575827,4.4816890703380645,1.9459101490553132,0.9092974268256817,0.3217505543966422"},
	} {
		got, err := run(t.Context(), t, Query{Text: c.query, Tables: tables, Parameters: parameters})
		if err != nil || got.types() != c.types || got.rows() != c.rows || got.warnings != nil {
			t.Errorf("%s: got %s: %s, warnings %q, error %v\nwant %s: %s", c.name, got.types(), got.rows(), got.warnings, err, c.types, c.rows)
		}
	}
}

func TestDeclaredTypes(t *testing.T) {
	tables := writeTables(t, files)
	tables[0].Types = map[string]string{"tags": "text", "code": "integer"}
	tables[1].Types, tables[1].DateOrder = map[string]string{"us": "date"}, "MDY"
	q := Query{
		Text:   "SELECT tags, code, us, code > 7 AS large, NULL AS later, 1 / 3.0 AS third, code AS label FROM customers, odd LIMIT 1",
		Tables: tables, Types: map[string]string{"large": "boolean", "later": "timestamptz", "third": "float", "label": "text"},
	}
	got, err := run(t.Context(), t, q)
	if err != nil || got.types() != "text,integer,date,boolean,timestamptz,float,text" || got.rows() != "x|y,7,2026-01-05,false,,0.33333334,7" {
		t.Errorf("got %s: %s, error %v", got.types(), got.rows(), err)
	}
	q.Types = map[string]string{"code": "boolean"}
	if _, err := run(t.Context(), t, q); err == nil || !strings.Contains(err.Error(), "result column code, record 1: 7 is not of the declared type boolean") {
		t.Errorf("a value that does not fit: %v", err)
	}
	tables[1].DateOrder = ""
	if _, err := run(t.Context(), t, q); err == nil || !strings.Contains(err.Error(), "odd.csv:2: column us") || !strings.Contains(err.Error(), "date_order") {
		t.Errorf("an ambiguous date: %v", err)
	}
}

// The result of one query is the input of the next without any change, in every format that can be written.
func TestTypesSurviveEveryFormat(t *testing.T) {
	const query = "SELECT *, 2.0 AS whole, 1e300 AS huge FROM orders"
	want, err := run(t.Context(), t, Query{Text: query, Tables: writeTables(t, files)})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"t.parquet", "t.csv", "t.jsonl.gz"} {
		path := filepath.Join(t.TempDir(), name)
		want.save(t, path)
		got, err := run(t.Context(), t, Query{Text: "SELECT * FROM t", Tables: []Table{tableAt(t, path)}})
		if err != nil || got.types() != want.types() || got.rows() != want.rows() {
			t.Errorf("%s: got %s: %s, error %v\nwant %s: %s", name, got.types(), got.rows(), err, want.types(), want.rows())
		}
	}
}

func TestMistakes(t *testing.T) {
	tables := writeTables(t, files)
	for query, want := range map[string]string{
		"SELECT id,\n  amuont FROM orders":                           `line 2, column 3: unknown column "amuont" (did you mean "amount"?)`,
		`SELECT id FROM orders WHERE customer = "a"`:                 "a string takes single quotes",
		"SELECT id FROM ordres":                                      `line 1, column 16: unknown table "ordres" (did you mean "orders"?)`,
		"SELECT customer FROM orders, customers":                     "several tables have a column",
		"SELECT * FROM orders a, orders b":                           `the result has two columns named "id"`,
		"SELECT id FORM orders":                                      `line 1, column 16: syntax error at "orders"`,
		"SELECT (1":                                                  "ends too early",
		"SELECT 'a":                                                  "line 1, column 8: syntax error",
		"SELECT id FROM orders QUALIFY rank() OVER () = 1":           "no QUALIFY",
		"SELECT id FROM orders ASOF JOIN customers USING (customer)": "column 23: SQLite has no ASOF JOIN",
		"SELECT id::text FROM orders":                                "CAST(round(x) AS INTEGER)",
		"SELECT at - INTERVAL 1 DAY FROM orders":                     "date(at, '-7 days')",
		"SELECT rond(1)":                                             `did you mean "round"?`,
		"SELECT :ned":                                                `line 1, column 8: unknown parameter "ned" (did you mean "end"?)`,
		"SELECT ?":                                                   "a parameter has no name",
		"SELECT CAST(at AS DATE) FROM orders":                        "column 19: CAST to DATE yields a number",
		"SELECT id FROM orders WHERE day = 2026-03-29":               "2026-03-29 is a subtraction",
		"SELECT tags FROM customers":                                 "column tags: SQL has no lists",
		"SELECT more FROM customers":                                 "column more: the value is a struct",
		"SELECT x'00' AS b":                                          "cannot hold a blob",
		"SELECT 1 AS x UNION ALL SELECT 'a'":                         `result column x, record 2: no type holds all of its values exactly, such as 1 and "a"`,
		"SELECT coalesce(nullif(id, 2), 0.5) AS x FROM orders":       "no type holds all of its values exactly",
		"SELECT sum(9223372036854775807) FROM orders":                "use total()",
		"SELECT stddev(customer) FROM orders":                        `stddev(): "a" is not a finite number`,
		"SELECT to_local(at, 'Mars/Base') FROM orders":               "Mars/Base",
		"SELECT length(printf('%.*c', 30000000, 'x') || printf('%.*c', 30000000, 'x'))": "exceeds 32",
		" -- nothing": "only a single SELECT",
	} {
		if _, err := run(t.Context(), t, Query{Text: query, Tables: tables, Parameters: parameters}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", query, err, want)
		}
	}
}

func TestWarnings(t *testing.T) {
	tables := writeTables(t, files)
	for query, want := range map[string]string{
		"SELECT n FROM odd":                           `column n: it is compared as text, because "x" is not a number`,
		"SELECT wide FROM odd":                        `would round "99999999999999999999"`,
		"SELECT us FROM odd":                          `"1/5/2026" is not in the format`,
		"SELECT 1 FROM odd WHERE local < :end":        ":end has an offset but the column local has no time zone",
		"SELECT max(local) AS m, at FROM odd, orders": "result column m: it is written without a time zone",
	} {
		got, err := run(t.Context(), t, Query{Text: query, Tables: tables, Parameters: parameters})
		if err != nil || len(got.warnings) != 1 || !strings.Contains(got.warnings[0], want) {
			t.Errorf("%s: got %q and error %v, want %q", query, got.warnings, err, want)
		}
	}
}

// SQ1 and SQ2.
func TestQueryReachesOnlyItsInputs(t *testing.T) {
	tables, dir := writeTables(t, files), t.TempDir()
	target := "'" + filepath.Join(dir, "other.db") + "'"
	for want, queries := range map[string][]string{
		"only a single SELECT": {
			"ATTACH " + target + " AS other", "VACUUM INTO " + target, "VACUUM", "SELECT 1; ATTACH " + target + " AS other", "SELECT 1; SELECT 2",
			"PRAGMA temp_store_directory", "PRAGMA query_only = OFF", "EXPLAIN SELECT 1", "ANALYZE", "REINDEX", "COMMIT", "DETACH main",
			"CREATE TEMP TABLE t AS SELECT 1", "CREATE VIRTUAL TABLE t USING fts5(a)", "DROP TABLE orders",
			"WITH x AS (SELECT 1) DELETE FROM orders RETURNING id", "UPDATE orders SET id = 1", "INSERT INTO orders (id) VALUES (1)",
		},
		"can read only the tables": {
			"SELECT * FROM sqlite_master", "SELECT count(*) FROM sqlite_schema", "SELECT * FROM temp.sqlite_master", "SELECT * FROM dbstat",
			"SELECT count(*) FROM sqlite_dbpage", "SELECT file FROM pragma_database_list", "SELECT count(*) FROM pragma_table_info('orders')",
		},
		"is not available": {"SELECT load_extension(" + target + ")", "SELECT readfile(" + target + ")", "SELECT sqlite_version()", "SELECT total_changes()", "SELECT sinh(1)"},
		"must be reproducible": {
			"SELECT random()", "SELECT randomblob(1)", "SELECT CURRENT_TIMESTAMP", "SELECT date()", "SELECT unixepoch('n' || 'ow')", "SELECT strftime('%Y')",
			"SELECT julianday('subsec')", "SELECT datetime(at, 'local' || 'time') FROM orders", "SELECT datetime(day, 'utc') FROM orders",
		},
	} {
		for _, query := range queries {
			if _, err := run(t.Context(), t, Query{Text: query, Tables: tables}); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", query, err, want)
			}
		}
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("the queries created %v (error %v)", entries, err)
	}
}

func TestEveryAllowedFunctionExists(t *testing.T) {
	for name := range allowedFunctions {
		if err := Check(Query{Text: "SELECT " + quoteName(name) + "(1)"}); err != nil && strings.Contains(err.Error(), "not available") {
			t.Error(err)
		}
	}
}

// cancelAtStart ends a context when the query starts.
type cancelAtStart struct {
	slog.Handler
	cancel func()
}

func (h cancelAtStart) Enabled(context.Context, slog.Level) bool {
	h.cancel()
	return false
}

func TestCancelInterruptsAnEndlessQuery(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	q := Query{Text: "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"}
	if _, err := Run(ctx, q, Host{Dir: t.TempDir(), Logger: slog.New(cancelAtStart{slog.DiscardHandler, cancel})}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestCheckWithUnknownColumns(t *testing.T) {
	for query, want := range map[string]string{
		"SELECT a, b FROM t JOIN t u USING (c) ORDER BY 2": "", "SELECT * FROM t UNION SELECT 1, 2": "", "SELECT * FROM t, t u": "",
		"SELECT a FROM t WHERE": "ends too early", "SELECT a FROM u": "unknown table", "SELECT a, :b FROM t": "unknown parameter",
		"DELETE FROM t": "only a single SELECT",
	} {
		err := Check(Query{Text: query, Tables: []Table{{Name: "t"}}})
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", query, err, want)
		}
	}
}

func FuzzCheck(f *testing.F) {
	for _, query := range []string{"SELECT a, '2026-01-01' FROM t WHERE [a] IN (:day, 'it''s') -- c", "SELECT \"a /* b", "SELECT CAST(a AS date));", "SELECT $a::b(c), #1"} {
		f.Add(query)
	}
	f.Fuzz(func(t *testing.T, query string) {
		q := Query{Text: query, Tables: []Table{{Name: "t", Columns: []string{"a"}}}, Parameters: parameters}
		if e, ok := errors.AsType[*Error](Check(q)); ok && (e.Start > e.End || e.End > len(query) || e.Error() == "") {
			t.Errorf("the error is at %d to %d", e.Start, e.End)
		}
		markTimes(query, tokenize(query), func(string) bool { return true })
	})
}
