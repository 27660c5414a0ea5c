package sqlquery

import (
	"encoding/json"
	"strings"
	"testing"
)

// SQ5. Each query runs without and with indexes, because the plan decides which instructions compare the values.
func TestValuesAreNotMisused(t *testing.T) {
	tables := writeTables(t, map[string]string{"t.csv": `n,code,at,ok,amount,empty
7,00007,2026-03-01T10:00:00Z,true,1.5,
8,00008,2026-03-02T10:00:00Z,false,#NV,
9,00009,,true,x,
`})
	parameters := map[string]json.RawMessage{
		"numbers": []byte(`[7, 8]`), "codes": []byte(`["00007"]`), "seven": []byte(`"7"`), "two": []byte(`2`), "prefix": []byte(`"0000*"`),
	}
	const compared = "is compared with"
	refused := map[string]string{
		"SELECT max(at) - min(at) FROM t":                                           "unixepoch(a) - unixepoch(b)",
		"SELECT b - a FROM (SELECT max(at) b, min(at) a FROM t GROUP BY ok)":        "the operator - needs a number",
		"SELECT at - lag(at) OVER (ORDER BY n) FROM t":                              "the operator - needs a number",
		"SELECT avg(amount) FROM t":                                                 `avg() needs a number, but got "#NV"`,
		"SELECT sum(amount) OVER (ORDER BY n ROWS 1 PRECEDING) FROM t":              "sum() needs a number",
		"SELECT round(amount) FROM t":                                               "round() needs a number",
		"SELECT CAST(amount AS REAL) FROM t":                                        "CAST needs a number",
		"SELECT n FROM t WHERE amount":                                              "a condition needs a number",
		"SELECT 'inf' * 1":                                                          "needs a number",
		"SELECT amount * 2 FROM t WHERE code GLOB :prefix LIMIT :two":               "needs a number",
		"SELECT count(*) OVER (ORDER BY at RANGE 7 PRECEDING) FROM t":               "ORDER BY unixepoch(at)",
		"SELECT strftime(at, '%Y-%m') FROM t":                                       "the format comes first",
		"SELECT date(at, '-7 dys') FROM t":                                          `"-7 dys") is not a time`,
		"SELECT n FROM t WHERE code IN (:codes)":                                    "json_each(:codes)",
		"SELECT n FROM t WHERE ok = 'true'":                                         "TRUE or FALSE without quotes",
		"SELECT n FROM t WHERE code = 7":                                            compared,
		"SELECT n FROM t WHERE code > 5":                                            compared,
		"SELECT n FROM t WHERE code IN (7, 8)":                                      compared,
		"SELECT n FROM t WHERE code IN (7, 8, 9)":                                   compared,
		"SELECT n FROM t WHERE n IN ('a', 'b', 'c')":                                compared,
		"SELECT n FROM t WHERE code IN (SELECT value FROM json_each(:numbers))":     compared,
		"SELECT n FROM t WHERE strftime('%Y', at) = 2026":                           compared,
		"SELECT n FROM t WHERE strftime('%m', at) IN (1, 3)":                        compared,
		"SELECT n FROM t WHERE strftime('%m', at) IN (1, 2, 3)":                     compared,
		"SELECT ok FROM t GROUP BY ok HAVING count(*) > :seven":                     compared,
		"SELECT CASE code WHEN 7 THEN 1 END FROM t":                                 compared,
		"SELECT max(code, 8) FROM t":                                                compared,
		"SELECT a.n FROM t a JOIN t b ON a.n = b.amount":                            compared,
		"SELECT n FROM t JOIN (SELECT max(n) m FROM t GROUP BY ok) ON m = code":     compared,
		"SELECT n FROM t LEFT JOIN (SELECT n + 0 code FROM t LIMIT 9) USING (code)": compared,
	}
	accepted := map[string]string{
		"SELECT count(*) FROM t WHERE empty > 5 OR empty IN (1, 2, 3) OR empty = 'a'": "0",
		"SELECT sum(code), max(code + 1), max(strftime('%d', at) * 1) FROM t":         "24,10,2",
		"SELECT avg(CASE WHEN amount GLOB '[0-9]*' THEN amount END) FROM t":           "1.5",
		"SELECT code FROM t WHERE n = :seven AND ok = TRUE":                           "00007",
		"SELECT count(*) FROM t a JOIN t b ON a.n = b.code":                           "3",
		"SELECT count(*) FROM t a JOIN t b USING (ok)":                                "5",
		"SELECT n FROM t WHERE code IN (SELECT value FROM json_each(:codes))":         "7",
		"SELECT amount IN ('x', code), amount NOT IN ('x', NULL) FROM t ORDER BY n":   "0,;0,;1,0",
		"SELECT count(DISTINCT iif(ok, n, 'none')), :numbers ->> 1 FROM t":            "3,8",
		"SELECT date(at), max(code, '00008') FROM t ORDER BY n DESC LIMIT :two":       ",00009;2026-03-02,00008",
		"SELECT count(*) OVER (ORDER BY n RANGE 1 PRECEDING) FROM t":                  "1;2;2",
		"SELECT count(*) OVER (ORDER BY code) FROM t":                                 "1;2;3",
		"SELECT n FROM t WHERE (ok, code) > (1, '00007')":                             "9",
	}
	for _, tables[0].Indexes = range [][][]string{nil, {{"code"}, {"n"}, {"ok"}, {"empty"}}} {
		for query, want := range refused {
			if _, err := run(t.Context(), t, Query{Text: query, Tables: tables, Parameters: parameters}); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s with indexes %v: got %v, want %q", query, tables[0].Indexes, err, want)
			}
		}
		for query, want := range accepted {
			if got, err := run(t.Context(), t, Query{Text: query, Tables: tables, Parameters: parameters}); err != nil || got.rows() != want {
				t.Errorf("%s with indexes %v: got %s and error %v, want %s", query, tables[0].Indexes, got.rows(), err, want)
			}
		}
	}
}

func TestDurationsAreWarnedOf(t *testing.T) {
	// pandas.DataFrame({"wait": pandas.to_timedelta([1], "h").as_unit("ms")}).to_parquet("durations.parquet")
	q := Query{Text: "SELECT wait FROM durations", Tables: []Table{tableAt(t, "testdata/durations.parquet")}}
	if got, err := run(t.Context(), t, q); err != nil || got.rows() != "3600000" || len(got.warnings) != 1 || !strings.Contains(got.warnings[0], "the unit ms") {
		t.Errorf("got %s, warnings %q, error %v", got.rows(), got.warnings, err)
	}
	q.Tables[0].Types = map[string]string{"wait": "integer"}
	if got, err := run(t.Context(), t, q); err != nil || got.warnings != nil {
		t.Errorf("with a declared type: warnings %q, error %v", got.warnings, err)
	}
}
