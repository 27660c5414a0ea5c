package sqlquery

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/internal/edition"
)

func TestDifferencesFromOtherDatabasesAreNoted(t *testing.T) {
	type record struct {
		ID     int64    `parquet:"id"`
		Price  int64    `parquet:"price,decimal(2:12)"`
		Coupon *string  `parquet:"coupon"`
		Note   *string  `parquet:"note"`
		Amount float64  `parquet:"amount"`
		Refund *float64 `parquet:"refund"`
		Day    string   `parquet:"day"`
		Big    int64    `parquet:"big"`
		Wide   uint64   `parquet:"wide"`
	}
	path := filepath.Join(t.TempDir(), "t.parquet")
	file, err := os.Create(path)
	if err == nil {
		defer file.Close()
		err = parquet.Write(file, []record{
			{1, 4023, new(""), new("a"), 22.75, nil, "2026-01-31", 1<<61 + 1, 1<<64 - 3},
			{2, 1077, nil, nil, 14.5, new(20.0), "2026-03-31", 5, 9e18 + 1},
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	tables := []Table{tableAt(t, path)}
	for selected, want := range map[string]string{
		"round(price * 0.5, 2)":                        "decimals as floats",
		"coupon IS NULL":                               "empty strings are read as NULL",
		"CAST(amount AS INTEGER)":                      "truncates in SQLite",
		"CAST(x AS INT) FROM (SELECT id, avg(id) AS x": "truncates in SQLite",
		"round(amount, -1)":                            "ignores negative digits",
		"t.amount % 1":                                 "write mod(a, b)",
		"date(day, '+1 month')":                        "add the modifier 'floor'",
		"(big * 31) % 1000":                            "can exceed 64 bits",
		"hash(id) * 31":                                "can exceed 64 bits",
		"wide % 100":                                   "column wide",
		"max(amount, refund)":                          "coalesce(max(a, b), a, b)",
		"sum(id) / count(*)":                           "drops the remainder",
		"amount + id / 2":                              "drops the remainder",
		"count(amount) OVER (ORDER BY amount) / 2":     "drops the remainder",

		"note IS NULL, round(amount, 1), id % 2, big * 2, big - id, -id, max(amount, 0), max(refund)":              "",
		"CAST(round(amount) AS INTEGER), CAST(strftime('%m', day) AS INTEGER), CAST(id AS INTEGER)":                "",
		"date(day, '+1 month', 'floor'), date(day, 'start of month', '+1 month'), date(day, '+1 day')":             "",
		"1.0 * id / 2, id / 2.0, id / .5, amount / id, CAST(id AS REAL) / 2, trunc(id / 2), (hash(id) % 100) * 31": "",
		"coalesce(max(amount, refund), amount, refund), min(coalesce(refund, 0), 5), mod(amount, 1)":               "",
	} {
		query := "SELECT " + selected + " FROM t" + strings.Repeat(")", strings.Count(selected, "(SELECT"))
		got, err := run(t.Context(), t, Query{Text: query, Tables: tables})
		if notes := strings.Join(got.warnings, "\n"); err != nil || len(got.warnings) != min(len(want), 1) || !strings.Contains(notes, want) {
			t.Errorf("%s: got notes %q, error %v; want %q", query, notes, err, want)
		}
	}
}

// The expressions that messages and notes offer give the results of other databases.
func TestAdviceKeepsResults(t *testing.T) {
	got, err := run(t.Context(), t, Query{Text: `SELECT CAST(round(22.75) AS INTEGER), coalesce(max(1, NULL), 1, NULL), coalesce(min(NULL, 2), NULL, 2),
		round(22.75 / 10.0) * 10, mod(22.75, 1), date('2026-01-31', '+1 month', 'floor'), 1.0 * 7 / 2, trunc(7 / 2)`})
	if want := "23,1,2,20.0,0.75,2026-02-28,3.5,3"; err != nil || got.rows() != want || got.warnings != nil {
		t.Errorf("got %s, notes %q, error %v; want %s", got.rows(), got.warnings, err, want)
	}
}

func TestRoundingToNegativeDigitsIsRejected(t *testing.T) {
	parameters := map[string]json.RawMessage{"digits": json.RawMessage("-2")}
	for digits, isRejected := range map[string]bool{"-1": true, ":digits": true, "1": false, "-0": false, "-1 + 2": false, "-:digits": false} {
		query := Query{Text: "SELECT round(22.75, " + digits + "), :digits AS d", Parameters: parameters, Edition: edition.Newest}
		if err := Check(query); (err != nil) != isRejected || (isRejected && !strings.Contains(err.Error(), "ignores negative digits")) {
			t.Errorf("%s digits: got %v", digits, err)
		}
	}
}
