package dataloader

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
)

// testdata/types.parquet was written by pyarrow 26.0.1 with three row groups, zstd, dictionaries and checksums.
// types.csv contains the same records, and both must yield bit-identical tables.
func TestParquetMatchesCSV(t *testing.T) {
	for name, d := range map[string]Description{
		"classes":             {Label: "label", Categories: []string{"city", "hour(when) * city", "month(day)", "bin(double, 10)"}, Ignore: []string{"int8"}},
		"numbers":             {Label: "double", Predict: "number", Ignore: []string{"city", "when", "day", "label"}},
		"lists":               {Label: "label", Categories: []string{`each(city, "o") * hour(when)`, "day"}, Ignore: []string{"int8"}},
		"integers as classes": {Label: "int8", Predict: "class", Categories: []string{"bin(float, 0.1)", "uint32"}, Ignore: []string{"city", "when", "day", "label", "bool"}},
	} {
		t.Run(name, func(t *testing.T) {
			var tables []*Table
			var schemas []any
			for _, file := range []string{"types.csv", "types.parquet"} {
				d := d
				d.Files, d.Holdout, d.Seed = []File{{Path: filepath.Join("testdata", file)}}, 0.3, 5
				if strings.HasSuffix(file, ".parquet") {
					d.Ignore = append(slices.Clip(d.Ignore), "list")
				}
				train, test, err := Describe(t.Context(), openFile, d)
				if err != nil {
					t.Fatal(err)
				}
				schemas = append(schemas, train.Schema)
				for _, set := range []Dataset{train, test} {
					table, err := Open(t.Context(), openFile, set)
					if err != nil {
						t.Fatal(err)
					}
					tables = append(tables, table)
				}
			}
			if !reflect.DeepEqual(schemas[0], schemas[1]) {
				t.Errorf("schemas differ:\n%+v\n%+v", schemas[0], schemas[1])
			}
			if !reflect.DeepEqual(tables[:2], tables[2:]) {
				t.Errorf("tables differ:\n%+v\n%+v", tables[0], tables[2])
			}
		})
	}
}

func TestReadTextsMatchesAcrossFormats(t *testing.T) {
	read := func(file string) (values []string) {
		d := Dataset{Files: []File{{Path: filepath.Join("testdata", file)}}, Selection: &Selection{From: 10, Test: true}}
		err := ReadTexts(t.Context(), openFile, d, []string{"when", "city"}, func(fields []string) error {
			values = append(values, strings.Join(fields, " "))
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return values
	}
	if csv, parquet := read("types.csv"), read("types.parquet"); len(csv) < 40 || !slices.Equal(csv, parquet) {
		t.Errorf("strings differ:\n%q\n%q", csv, parquet)
	}
}

func TestInvalidParquetIsRejected(t *testing.T) {
	valid, err := os.ReadFile("testdata/types.parquet")
	if err != nil {
		t.Fatal(err)
	}
	ignored := []string{"city", "when", "day", "list", "price"}
	for _, c := range []struct {
		name    string
		content []byte
		ignore  []string
		message string
	}{
		{"no end", valid[:len(valid)-100], ignored, "a.parquet: not a Parquet file, or truncated"},
		{"empty", nil, ignored, "a.parquet is empty"},
		{"no middle", append(slices.Clip(valid[:500]), valid[2000:]...), ignored, "a.parquet, row group 0, column "},
		{"text", valid, ignored[1:], `a.parquet, row 0 (row group 0): column city: "Oslo" is not a number`},
		{"missing value", numbersFile(t, 100, 70), nil, "a.parquet, row 70 (row group 2): column x: the value is missing"},
		{"time", valid, slices.Concat(ignored[:1], ignored[2:]), "column when: expected a number, got a timestamp"},
		{"list", valid, slices.Concat(ignored[:3], ignored[4:]), "a.parquet: column list: expected a number, got a list; add the column to 'ignore', or add"},
		{"no such column", valid, []string{"cty"}, `a.parquet has no column "cty" (did you mean "city"?`},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := Description{Files: []File{{Path: "a.parquet"}}, Label: "label", Ignore: c.ignore, Holdout: 0.5}
			if _, _, err := Describe(t.Context(), openBytes(c.content), d); err == nil || !strings.Contains(err.Error(), c.message) {
				t.Errorf("error %v, want %q", err, c.message)
			}
		})
	}
}

func TestRecordsAsText(t *testing.T) {
	for _, file := range []string{"types.csv", "types.parquet"} {
		columns, rows := firstStrings(t, filepath.Join("testdata", file), 3)
		if len(rows) != 3 {
			t.Fatalf("%s: %d records", file, len(rows))
		}
		for column, want := range map[string]string{"int8": "-48", "city": "Lima", "when": "2001-01-01 14:00:00", "day": "1969-12-03", "price": "0.50"} {
			if got := rows[2][slices.Index(columns, column)]; got != want {
				t.Errorf("%s: %s is %q, want %q", file, column, got, want)
			}
		}
	}
}

type numberRow struct {
	X     *float64 `parquet:"x,optional"`
	Y     int32    `parquet:"y"`
	Label string   `parquet:"label,dict"`
}

// numbersFile returns a Parquet file with row groups of 30 rows, in which x is null in the row missing.
func numbersFile(t testing.TB, rows, missing int) []byte {
	t.Helper()
	return numbersInGroups(t, rows, missing, 30)
}

func numbersInGroups(t testing.TB, rows, missing int, group int64, options ...parquet.WriterOption) []byte {
	t.Helper()
	var b bytes.Buffer
	options = append(options, parquet.MaxRowsPerRowGroup(group), parquet.PageBufferSize(int(2*group)))
	w := parquet.NewGenericWriter[numberRow](&b, options...)
	for i := range rows {
		x := float64(i) / 3
		row := numberRow{X: &x, Y: int32(i), Label: fmt.Sprint(i % 2)}
		if i == missing {
			row.X = nil
		}
		if _, err := w.Write([]numberRow{row}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}
