package dataloader

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// Skipping invalid records gives the same dataset as a file without them, for each format and holdout method.
func TestBadRecordsAreSkipped(t *testing.T) {
	var good, bad, lines strings.Builder
	good.WriteString("x,y,label\n")
	bad.WriteString("x,y,label\n")
	for i := range 1000 {
		fmt.Fprintf(&good, "%d.5,%d,%d\n", i, i, i%2)
		fmt.Fprintf(&bad, "%d.5,%d,%d\n", i, i, i%2)
		fmt.Fprintf(&lines, `{"x": %d.5, "y": %d, "label": %d}`+"\n", i, i, i%2)
		if i%400 == 100 { // Class 7 occurs only in invalid records.
			bad.WriteString("x,1,7\n1,2\n\"3\" ,4,1\n")
			lines.WriteString(`{"x": "x", "y": 1, "label": 7}` + "\n" + `{"late": 1}` + "\n{\n")
		}
	}
	files := map[string]string{"a.csv": bad.String(), "a.jsonl": lines.String()}
	for _, holdOut := range []string{"random", "last"} {
		d := Description{Files: []File{writeFile(t, "good.csv", good.String())}, Label: "label", Holdout: 0.3, HoldOut: holdOut, Seed: 1}
		want := load(t, d)
		for name, content := range files {
			var reported []string
			d.Files, d.BadRecords = []File{writeFile(t, name, content)}, 9
			d.LeftOut = func(err error) { reported = append(reported, err.Error()) }
			d.Ignore = nil
			if name == "a.jsonl" {
				d.Ignore = []string{"late"}
			}
			if got := load(t, d); !reflect.DeepEqual(got, want) {
				t.Errorf("%s, %s held out: %+v, want %+v", name, holdOut, got.schema, want.schema)
			}
			checkStrings(t, d)
			if len(reported) != 9 || !strings.HasPrefix(reported[0], name+":10") || !strings.Contains(reported[0], `column x: "x" is not a number`) {
				t.Errorf("%s: %q", name, reported)
			}
			d.BadRecords = 8
			_, _, err := Describe(t.Context(), openFile, d)
			if err == nil || !strings.HasPrefix(err.Error(), "too many invalid records (bad_records allows 8): "+name+":10") {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

// checkStrings verifies that ReadTexts and Open return the same records, by comparing column y.
func checkStrings(t *testing.T, d Description) {
	t.Helper()
	d.Normalize, d.LeftOut = "none", nil
	_, test, err := Describe(t.Context(), openFile, d)
	if err != nil {
		t.Fatal(err)
	}
	table, err := Open(t.Context(), openFile, test)
	if err != nil {
		t.Fatal(err)
	}
	var values, numbers []string
	if err := ReadTexts(t.Context(), openFile, test, []string{"y"}, func(fields []string) error {
		values = append(values, fields[0])
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for r := range table.Records() {
		numbers = append(numbers, fmt.Sprint(table.features[2*r+1]))
	}
	if !slices.Equal(values, numbers) {
		t.Errorf("%s: ReadTexts returned %q, Open returned %q", d.Files[0].Path, values, numbers)
	}
}

// Parquet is decoded column by column, and each column may have invalid values.
func TestBadParquetRowsAreSkipped(t *testing.T) {
	var rows strings.Builder
	rows.WriteString("x,y,label\n")
	for i := range 100 {
		if i != 70 {
			fmt.Fprintf(&rows, "%v,%d,%d\n", float64(i)/3, i, i%2)
		}
	}
	path := filepath.Join(t.TempDir(), "a.parquet")
	if err := os.WriteFile(path, numbersFile(t, 100, 70), 0o600); err != nil {
		t.Fatal(err)
	}
	want := load(t, Description{Files: []File{writeFile(t, "a.csv", rows.String())}, Label: "label", Holdout: 0.3, Seed: 2})
	if got := load(t, Description{Files: []File{{Path: path}}, Label: "label", Holdout: 0.3, Seed: 2, BadRecords: 1}); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	checkStrings(t, Description{Files: []File{{Path: path}}, Label: "label", Holdout: 0.3, Seed: 2, BadRecords: 1})
	// city is missing in every fourth row, and is not a number in the others.
	d := Description{Files: []File{{Path: "testdata/types.parquet"}}, Label: "label", Ignore: []string{"when", "day", "list", "price"}, Holdout: 0.5, BadRecords: 7}
	var first string
	d.LeftOut = func(err error) { first += err.Error() + "\n" }
	_, _, err := Describe(t.Context(), openFile, d)
	if err == nil || !strings.Contains(err.Error(), "bad_records allows 7") || !slices.Contains(strings.Split(first, "\n"), "types.parquet, row 3 (row group 0): column city: the value is missing") {
		t.Errorf("%v\n%s", err, first)
	}
}

// The bad-record limit does not apply to errors in the file as a whole.
func TestBadRecordLimitExcludesFileErrors(t *testing.T) {
	var manyClasses strings.Builder
	manyClasses.WriteString("x,y\n")
	for i := range maxClasses + 2 {
		fmt.Fprintf(&manyClasses, "1,c%d\n", i)
	}
	for name, c := range map[string]struct{ content, message string }{
		"a.csv":      {manyClasses.String(), "the label has more than 10000 distinct values"},
		"b.csv":      {"x,\"y\n1,2\n", `b.csv:`},
		"a.npy":      {npyFile("[('x', '|u1'), ('y', '|u1')]", "5", false, "123456789"), "a.npy is truncated in record 4 of 5"},
		"a.tfrecord": {frame(example(feature("x", 2, floats(1)), feature("y", 3, integers(1)))) + "x", "a.tfrecord, record 1 at byte 44: the file is truncated in the middle of the record"},
	} {
		d := Description{Files: []File{writeFile(t, name, c.content)}, Label: "y", Holdout: 0.5, BadRecords: 100}
		if _, _, err := Describe(t.Context(), openFile, d); err == nil || !strings.HasPrefix(err.Error(), name[:1]) || !strings.Contains(err.Error(), c.message) {
			t.Errorf("%s: error %v, want %q", name, err, c.message)
		}
	}
}

// If every record is invalid, the error reports that, rather than an empty dataset.
func TestAllRecordsAreBad(t *testing.T) {
	for name, content := range map[string]string{
		"a.csv":   "x,y\na,1\nb,2\nc,1\n",
		"a.jsonl": "{\n[\n\"\n",
		"a.npy":   npyFile("[('x', '<f4'), ('y', '|u1')]", "3", false, strings.Repeat("\x00\x00\xc0\x7f\x01", 3)), // NaN
	} {
		d := Description{Files: []File{writeFile(t, name, content)}, Label: "y", Holdout: 0.5, BadRecords: 3}
		if _, _, err := Describe(t.Context(), openFile, d); err == nil || !strings.HasPrefix(err.Error(), "all 3 records are invalid: "+name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
