package client

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPrepareChecksQueries(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("orders.csv", "id,amount\n1,2\n")
	write("query.sql", "SELECT id\nFROM t WHER id > 1")
	const head = `apiVersion: weir/v1
kind: Workflow
name: a
inputs: {orders: {type: file, default: orders.csv}, query: {type: file, default: query.sql}}
steps:
  first: {operator: sql, with: {query: SELECT 1 AS n}}
  second:
`
	const direct, derived = `tables: {t: "${inputs.orders}"}`, `tables: {t: "${steps.first.table}"}`
	step := func(settings string) string { return "    operator: sql\n    with: {" + settings + "}" }
	loop := func(settings string) string {
		return "    each: [id, amount]\n    steps: {q: {operator: sql, with: {" + direct + ", " + settings + "}}}"
	}
	for spec, want := range map[string]string{
		step(direct + `, query: "SELECT id FROM t WHERE id > :n", parameters: {n: "${steps.first.records}"}`):               "",
		step(derived + `, query: SELECT anything FROM t, types: {anything: date}`):                                          "",
		loop(`query: "SELECT ${each} FROM t"`):                                                                              "",
		"    operator: sql\n    with:\n      " + direct + "\n      query: |\n        SELECT id,\n          amuont FROM t\n": `spec.yaml:13:11: unknown column "amuont" (did you mean "amount"?)`,
		step(direct + `, file: "${inputs.query}"`):                                                                          `query, line 2, column 13: syntax error at "id"`,
		step(derived + `, query: SELECT a FROM t WHERE`):                                                                    "the query ends too early",
		loop(`query: SELECT id FROM u`):                                                                                     `unknown table "u"`,
		step(direct + `, query: SELECT id FROM t, types: {ids: text}`):                                                      `types: unknown column "ids"`,
		step(direct + `, query: SELECT id FROM t, indexes: {t: [amuont]}`):                                                  `indexes: unknown column "amuont"`,
		step(direct + `, query: SELECT id FROM t, indexes: {u: [id]}`):                                                      `indexes: unknown table "u"`,
		step(`tables: {a-b: "${inputs.orders}"}, query: SELECT 1`):                                                          "not a valid table name",
		step(direct): "the query is missing",
	} {
		_, err := Prepare(t.Context(), write("spec.yaml", head+spec), nil)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s\ngot %v, want %q", spec, err, want)
		}
	}
}
