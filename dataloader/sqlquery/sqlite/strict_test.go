package sqlite

import (
	"errors"
	"reflect"
	"testing"

	lib "modernc.org/sqlite/lib"
)

// The probes depend on the bytecode of this version. Before you change it, compare the opcodes that strict.go and probe.go
// use, and check that the other tests still pass.
func TestBytecodeIsFrozen(t *testing.T) {
	if want := "3.54.1"; lib.SQLITE_VERSION != want {
		t.Errorf("SQLite is %s, but the probes were reviewed for %s", lib.SQLITE_VERSION, want)
	}
}

// query returns the rows of a query over a small table, with or without probes.
func query(t *testing.T, text string, isStrict bool) (rows [][]Value, err error) {
	t.Helper()
	c, err := Open(":memory:")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const indexPage = 3 // after those of the schema and the table
	if err := c.Exec("CREATE TABLE t (n INT, word TEXT, numeral TEXT, day TEXT)", "CREATE INDEX by_n ON t (n)",
		"INSERT INTO t VALUES (1, 'a', '007', '2026-01-01'), (2, 'b', ' 1e1', '2026-01-02'), (NULL, NULL, NULL, NULL)"); err != nil {
		t.Fatal(err)
	}
	s, _, err := c.Prepare(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	defer s.Close()
	if isStrict {
		s.Strict(map[int64][]Class{indexPage: {Integer}})
	}
	for {
		if more, err := s.Step(); !more {
			return rows, err
		}
		row := make([]Value, len(s.Columns()))
		for i := range row {
			row[i] = s.Value(i)
		}
		rows = append(rows, row)
	}
}

func TestProbesFindMisuses(t *testing.T) {
	for _, c := range []struct {
		query     string
		misuse    Misuse
		operation string
	}{
		{"SELECT word + 1 FROM t", NotNumber, "the operator +"},
		{"SELECT 1 - day FROM t", NotNumber, "the operator -"},
		{"SELECT word & 1 FROM t", NotNumber, "the operator &"},
		{"SELECT x * 2 FROM (SELECT max(word) AS x FROM t)", NotNumber, "the operator *"},
		{"SELECT n FROM t WHERE word", NotNumber, "a condition"},
		{"SELECT NOT word FROM t", NotNumber, "a condition"},
		{"SELECT CAST(word AS REAL) FROM t", NotNumber, "CAST"},
		{"SELECT sum(word) FROM t", NotNumber, "sum()"},
		{"SELECT abs(word) FROM t", NotNumber, "abs()"},
		{"SELECT date(word) FROM t", NotTime, "date"},
		{"SELECT strftime(day, '%Y') FROM t", NotTime, "strftime"},
		{"SELECT numeral = 7 FROM t", Mismatch, ""},
		{"SELECT n < 'a' FROM t", Mismatch, ""},
		{"SELECT lower(word) > 1 FROM t", Mismatch, ""},
		{"SELECT max(n, word) FROM t", Mismatch, ""},
		{"SELECT word FROM t WHERE n = 'a'", Mismatch, ""},
		{"SELECT lower(word) IN (SELECT n + 1 FROM t) FROM t", Mismatch, ""},
		{"SELECT count(*) OVER (ORDER BY day RANGE 1 PRECEDING) FROM t", RangeOfText, ""},
	} {
		if _, err := query(t, c.query, false); err != nil {
			t.Errorf("%s: SQLite itself fails: %v", c.query, err)
		}
		_, err := query(t, c.query, true)
		if e, ok := errors.AsType[*TypeError](err); !ok || e.Misuse != c.misuse || e.Operation != c.operation {
			t.Errorf("%s: got %#v, want misuse %d of %q", c.query, err, c.misuse, c.operation)
		}
	}
}

func TestProbesKeepResults(t *testing.T) {
	for _, text := range []string{
		"SELECT n + numeral, CAST(numeral AS INTEGER), abs(numeral), n = '1', word > 'a' FROM t",
		"SELECT date(day, '+1 day'), max(n, 2), nullif(word, 'a'), word IN ('a', NULL) FROM t",
		"SELECT word FROM t WHERE n = 2 OR n IN (1, 5, 7)",
		"SELECT a.word, b.n FROM t a LEFT JOIN t b ON b.n = a.n + 1",
		"SELECT a.n FROM t a JOIN t b USING (word)",
		"SELECT DISTINCT coalesce(n, 'none') FROM t",
		"SELECT sum(n) OVER (ORDER BY n RANGE 1 PRECEDING), avg(numeral) OVER () FROM t",
		"WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 5) SELECT i FROM r",
	} {
		want, _ := query(t, text, false)
		if got, err := query(t, text, true); err != nil || len(want) == 0 || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, error %v; want %v", text, got, err, want)
		}
	}
}
