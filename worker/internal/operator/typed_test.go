package operator_test

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// loans has day-first dates in lent and due, dates that fit both orders in vague, and one bad value in back and fee.
const loans = `n,reader,lent,due,vague,back,code,fee,pages
1,9100000000000000011,28.01.2024,04.02.2024,01/02/2024,2024-02-01,007,9,90
2,9100000000000000012,30.11.2023,07.12.2023,02/01/2024,lost,7,10,?
3,9100000000000000013,02.06.2024,19.06.2024,03/01/2024,?,A7,free,100
4,9100000000000000011,01.03.2024,08.03.2024,01/03/2024,2024-03-09,,11,8
`

// tables runs table operators against one store.
type tables struct {
	*testing.T
	store blob.Store
}

func newTables(t *testing.T) tables {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return tables{t, store}
}

func (t tables) write(name, content string) string {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// run returns the outputs of an operator with settings in JSON. The outputs include its notes.
func (t tables) run(e edition.Edition, op operator.Operator, data, settings string) (map[string]any, error) {
	config := map[string]any{"data": data, "to": "t.csv"}
	if err := json.Unmarshal([]byte(settings), &config); err != nil {
		t.Fatal(settings, err)
	}
	step := newStep(t, t.store, config)
	step.Spec.Edition = uint32(e)
	return operator.Run(t.Context(), op, step)
}

// column returns the last column of a transformed table, or the error.
func (t tables) column(e edition.Edition, data, settings string) ([]string, error) {
	outputs, err := t.run(e, operator.Transform, data, settings)
	if err != nil {
		return nil, err
	}
	records, err := csv.NewReader(bytes.NewReader(readObject(t.T, t.store, outputs["table"]))).ReadAll()
	var column []string
	for _, record := range records[1:] {
		column = append(column, record[len(record)-1])
	}
	return column, err
}

func TestFormulasReadTypedValues(t *testing.T) {
	tables := newTables(t)
	data := tables.write("loans.csv", loans)
	readers := tables.write("readers.csv", "n,since\n1,13.01.2020\n2,01.02.2020\n3,02.01.2020\n")
	where := func(formula string) string { return `{"columns": ["n"], "where": ` + strconv.Quote(formula) + `}` }
	value := func(formula string) string { return `{"new": {"r": ` + strconv.Quote(formula) + `}}` }
	for _, c := range []struct{ settings, want string }{
		{where(`lent >= "2024-03-01"`), "3 4"},
		{where(`lent == "2024-03-01"`), "4"},
		{where(`lent >= "01.03.2024"`), "3 4"},
		{where(`lent >= "2024-02"`), "3 4"},
		{where(`due > lent`), "1 2 3 4"},
		{where(`back != "lost" and back > due`), "4"},
		{where(`vague == "01/02/2024"`), "1"},
		{where(`reader == 9100000000000000012`), "2"},
		{where(`code == "007"`), "1"},
		{where(`trim(lent) < trim(due)`), "3 4"},
		{where(`code != ""`), "1 2 3"},
		{where(`missing(pages)`), "2"},
		{where(`pages == "?"`), "2"},
		{where(`n in 2..pages`), "3 4"},
		{value(`month(lent)`), "1 11 6 3"},
		{value(`month(vague, MDY)`), "1 2 3 1"},
		{value(`time(lent)`), "2024-01-28 2023-11-30 2024-06-02 2024-03-01"},
		{value(`reader % 10`), "1 2 3 1"},
		{value(`reader * 2 + 1`), "18200000000000000023 18200000000000000025 18200000000000000027 18200000000000000023"},
		{value(`replace(lent, ".", "")`), "28012024 30112023 02062024 01032024"},
		{value(`n ** -1 > 0.4`), "true true false false"},
		{`{"sort": ["-lent"], "columns": ["n"]}`, "3 4 1 2"},
		{`{"sort": ["-reader"], "columns": ["n"]}`, "3 2 1 4"},
		{`{"sort": ["pages"], "columns": ["n"]}`, "4 1 3 2"},
		{`{"sort": ["lent"], "where": "n > 2", "columns": ["n"]}`, "4 3"},
		{`{"new": {"d": "lent"}, "where": "d < \"2024-01-01\"", "columns": ["n"]}`, "2"},
		{`{"new": {"r": "max(lent)"}, "group": ["reader"], "sort": ["r"]}`, "30.11.2023 01.03.2024 02.06.2024"},
		{`{"new": {"all": "1", "r": "max(pages)"}, "group": ["all"]}`, "100"},
		{`{"join": [{"data": ` + strconv.Quote(readers) + `, "on": "n", "otherwise": "keep"}], "new": {"r": "month(since)"}}`, "1 2 1 "},
		{`{"sort": ["-lent"], "unique": ["reader"], "sort_first": true, "columns": ["n"]}`, "3 4 2"},

		{value(`month(back)`), `loans.csv:3: column back: "lost" is not a time`},
		{value(`coalesce(year(back), 0)`), `loans.csv:3: column back: "lost" is not a time`},
		{where(`due < back`), `loans.csv:3: column back: "lost" is not a time`},
		{where(`lent > "spring 2024"`), `cannot compare a time with "spring 2024"`},
		{where(`fee > pages`), `loans.csv:4: column fee: "free" is not a number`},
		{value(`reader * 31 % 10`), "has more than 64 bits"},
		{`{"sort": ["back"], "columns": ["n"]}`, `loans.csv:3: column back: "lost" is not a time`},
		{`{"new": {"r": "min(back)"}, "group": ["reader"]}`, `loans.csv:3: column back: "lost" is not a time`},
	} {
		got, err := tables.column(edition.Newest, data, c.settings)
		isError := strings.Contains(c.want, `"`) || strings.Contains(c.want, "bits")
		if (isError && (err == nil || !operator.IsPermanent(err) || !strings.Contains(err.Error(), c.want))) ||
			(!isError && (err != nil || strings.Join(got, " ") != c.want)) {
			t.Errorf("%s: got %q, %v; want %s", c.settings, got, err, c.want)
		}
	}
}

func TestFormulasReadLocalizedNumbers(t *testing.T) {
	tables := newTables(t)
	data := tables.write("a.csv", "at;price;limit\n28.01.2024;1.200,5;9,5\nn/a;9,25;10,0\n02.03.2024;--;3,5\n")
	for settings, want := range map[string]string{
		`{"new": {"r": "price * 2"}}`:                                "2401 18.5 ",
		`{"new": {"r": "price > limit"}}`:                            "true false ",
		`{"new": {"r": "month(at)"}}`:                                "1  3",
		`{"new": {"r": "limit + 0"}, "sort": ["price"]}`:             "10 9.5 3.5",
		`{"new": {"g": "1", "r": "max(limit) + 0"}, "group": ["g"]}`: "10",
	} {
		if got, err := tables.column(edition.Newest, data, settings); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, %v; want %s", settings, got, err, want)
		}
	}
}

func TestAdviceOnAmbiguousDatesWorks(t *testing.T) {
	tables := newTables(t)
	data := tables.write("loans.csv", loans)
	_, err := tables.column(edition.Newest, data, `{"sort": ["vague"]}`)
	if err == nil || !strings.Contains(err.Error(), "loans.csv:2: column vague") {
		t.Fatal(err)
	}
	var orders []string
	for _, cast := range regexp.MustCompile(`\w+\(column[^)]*\)`).FindAllString(err.Error(), -1) {
		settings := `{"new": {"key": "` + edit.First(cast, "column", "vague") + `"}, "sort": ["key"], "columns": ["n"]}`
		got, err := tables.column(edition.Newest, data, settings)
		if err != nil {
			t.Fatal(cast, err)
		}
		orders = append(orders, strings.Join(got, ""))
	}
	if want := []string{"2314", "1423", "1423"}; !slices.Equal(orders, want) {
		t.Errorf("day first, month first and as strings: got %v, want %v", orders, want)
	}
}

func TestCheckReadsTypedValues(t *testing.T) {
	tables := newTables(t)
	data := tables.write("loans.csv", loans)
	for expect, want := range map[string]string{
		"due >= lent":               "",
		`min(lent) == "2023-11-30"`: "",
		"distinct(reader + 0) == 3": "",
		"month(lent) in 20..30":     "4 of 4 records fail the check",
		"year(back) == 2024":        `1 of 4 records fail the check; the first is at loans.csv:3: column back: "lost" is not a time`,
		`max(back) < "2030-01-01"`:  `loans.csv:3: column back: "lost" is not a time`,
		`code != ""`:                "loans.csv:5: code is missing",
	} {
		_, err := tables.run(edition.Newest, operator.Check, data, `{"expect": [`+strconv.Quote(expect)+`]}`)
		if (want == "") != (err == nil) || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %s", expect, err, want)
		}
	}
}

func TestTransformWarnsOfSurprisingOrders(t *testing.T) {
	tables := newTables(t)
	data := tables.write("loans.csv", loans)
	for settings, want := range map[string]string{
		`{"sort": ["-lent"], "unique": ["reader"]}`:                      workflow.UniqueBeforeSort,
		`{"sort": ["-lent"], "unique": ["reader"], "sort_first": false}`: "",
		`{"sort": ["-reader"], "unique": ["reader"]}`:                    "",
		`{"sort": ["fee"]}`: `is sorted as strings, so 10 precedes 9, because "free"`,
	} {
		outputs, err := tables.run(edition.SortedUnique-1, operator.Transform, data, settings)
		notes, _ := outputs["notes"].([]string)
		if got := strings.Join(notes, "\n"); err != nil || (want == "") != (got == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, %v; want %s", settings, got, err, want)
		}
	}
}

func TestUniqueKeepsTheFirstRecordInSortedOrder(t *testing.T) {
	tables := newTables(t)
	data := tables.write("loans.csv", loans)
	got, err := tables.column(edition.Newest, data, `{"sort": ["-lent"], "unique": ["reader"], "columns": ["n"]}`)
	if want := "3 4 2"; err != nil || strings.Join(got, " ") != want {
		t.Errorf("got %q, %v; want %s", got, err, want)
	}
}

func TestNewParquetColumnsKeepLongIntegers(t *testing.T) {
	tables := newTables(t)
	data := tables.write("loans.csv", loans)
	outputs, err := tables.run(edition.Newest, operator.Transform, data, `{"to": "t.parquet", "columns": ["a", "b", "c"],
		"new": {"a": "n / 2", "b": "if(n > 1, reader + 1, 0)", "c": "reader * 2"}}`)
	if err != nil {
		t.Fatal(err)
	}
	type record struct {
		A float64 `parquet:"a,optional"`
		B int64   `parquet:"b,optional"`
		C string  `parquet:"c,optional"`
	}
	content := readObject(t, tables.store, outputs["table"])
	got, err := parquet.Read[record](bytes.NewReader(content), int64(len(content)))
	if want := (record{1, 9100000000000000013, "18200000000000000024"}); err != nil || len(got) != 4 || got[1] != want {
		t.Errorf("got %v, %v; want %v second of four", got, err, want)
	}
}

// TestPythonFormulasMatchDuckDB computes 1,000 random formulas, and sorts by each column, over one table as CSV and
// as Parquet. The soak does so for ten tables.
func TestPythonFormulasMatchDuckDB(t *testing.T) {
	interpreter, seeds := python.With(t, "duckdb"), soak.Size(1, 10)
	tables := newTables(t)
	for seed := range seeds {
		directory := t.TempDir()
		command := exec.CommandContext(t.Context(), interpreter, "testdata/formulas.py", directory, strconv.Itoa(seed), "1000")
		if output, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
		var cases []struct {
			Settings json.RawMessage
			SQL      string
			Real     bool
			Want     []string
		}
		content, err := os.ReadFile(filepath.Join(directory, "cases.json"))
		if err != nil || json.Unmarshal(content, &cases) != nil || len(cases) < 1000 {
			t.Fatalf("%d cases: %v", len(cases), err)
		}
		for _, c := range cases {
			equal := func(got, want string) bool {
				x, err := strconv.ParseFloat(got, 64)
				y, other := strconv.ParseFloat(want, 64)
				// Sums are added in a different order, and a power amplifies the error of a logarithm.
				return got == want || (c.Real && err == nil && other == nil && math.Abs(x-y) <= 1e-12*math.Abs(y))
			}
			for _, name := range []string{"table.csv", "table.parquet"} {
				got, err := tables.column(edition.Newest, filepath.Join(directory, name), string(c.Settings))
				want := c.Want
				for len(got) > 0 && len(want) > 0 && equal(got[0], want[0]) {
					got, want = got[1:], want[1:]
				}
				if err != nil || len(got)+len(want) > 0 {
					t.Errorf("seed %d, %s: %s\nSQL %s\nrow %d: got %q, %v; want %q", seed, name, c.Settings, c.SQL,
						len(c.Want)-len(want), got[:min(len(got), 1)], err, want[:min(len(want), 1)])
					break
				}
			}
		}
	}
}
