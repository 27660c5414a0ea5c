package dataloader

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

type localFile struct {
	*os.File
	size int64
}

func (f localFile) Size() int64 { return f.size }

func openFile(_ context.Context, path string) (Input, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	return localFile{file, info.Size()}, err
}

// writeFile writes a file to a temporary directory, compressed if its name ends in .gz.
func writeFile(t testing.TB, name, content string) File {
	t.Helper()
	data := []byte(content)
	if strings.HasSuffix(name, ".gz") {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		w.Write(data) // to memory: cannot fail
		w.Close()
		data = b.Bytes()
	}
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return File{Path: path}
}

// tableCSV returns CSV text in which x is the index of the record and the class y is its parity.
func tableCSV(records int) string {
	var b strings.Builder
	b.WriteString("x,constant,note,y\n")
	for i := range records {
		fmt.Fprintf(&b, "%d,7,n%d,%d\n", i, i, i%2)
	}
	return b.String()
}

func TestSplitPartitionsAllRecords(t *testing.T) {
	a, b := writeFile(t, "a.csv.gz", tableCSV(300)), writeFile(t, "b.csv", "y,note,x,constant,more\n9,,1000,7,\n11,,1001,7,\n")
	d := Description{Files: []File{b, a}, Label: "y", Ignore: []string{"note"}, Normalize: "none", Holdout: 0.25, Seed: 3}
	train, test, err := Describe(t.Context(), openFile, d)
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"0", "1", "9", "11"}; !slices.Equal(train.Schema.Classes, want) {
		t.Errorf("classes %v, want %v", train.Schema.Classes, want)
	}
	if test.Records < 50 || test.Records > 100 || train.Records+test.Records != 302 {
		t.Errorf("%d and %d records of 302 with a holdout of 0.25", train.Records, test.Records)
	}
	var seen []float32
	for _, set := range []Dataset{train, test} {
		table, err := Open(t.Context(), openFile, set)
		if err != nil {
			t.Fatal(err)
		}
		if table.Records() != set.Records {
			t.Errorf("got %d records, want %d", table.Records(), set.Records)
		}
		all := table.Block(0, table.Records())
		for r := range all.Rows {
			x, class := all.Features[2*r], set.Schema.Classes[all.Labels[r]]
			if want := map[float32]string{1000: "9", 1001: "11"}[x]; class != want && class != fmt.Sprint(int(x)%2) {
				t.Errorf("record %v has class %s", x, class)
			}
			seen = append(seen, x)
		}
	}
	slices.Sort(seen)
	if len(slices.Compact(seen)) != 302 || seen[0] != 0 || seen[301] != 1001 {
		t.Errorf("records: %v", seen)
	}
}

func TestStandardizesOverTrainingSet(t *testing.T) {
	train, _, err := Describe(t.Context(), openFile, Description{
		Files: []File{writeFile(t, "a.csv", tableCSV(500))}, Label: "y", Ignore: []string{"note"}, Holdout: 0.3, Seed: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	table, err := Open(t.Context(), openFile, train)
	if err != nil {
		t.Fatal(err)
	}
	var sum, sumSquares float64
	all := table.Block(0, table.Records())
	for r := range all.Rows {
		x, constant := float64(all.Features[2*r]), all.Features[2*r+1]
		sum, sumSquares = sum+x, sumSquares+x*x
		if constant != 0 {
			t.Fatalf("a constant column became %v", constant)
		}
	}
	n := float64(all.Rows)
	// Offset and scale are float32, so each value is off by some 1e-7.
	if mean, stddev := sum/n, math.Sqrt(sumSquares/n); math.Abs(mean) > 1e-6 || math.Abs(stddev-1) > 1e-6 {
		t.Errorf("mean %v, deviation %v", mean, stddev)
	}
}

// A numeric label is normalized like a feature, and Describe does not store its values.
func TestNumericLabels(t *testing.T) {
	d := Description{Files: []File{writeFile(t, "a.csv", tableCSV(500))}, Label: "x", Predict: "number", Ignore: []string{"note"}, Holdout: 0.3, Seed: 1}
	train, test, err := Describe(t.Context(), openFile, d)
	if err != nil {
		t.Fatal(err)
	}
	if target := train.Schema.Target; target == nil || train.Schema.Classes != nil || math.Abs(float64(target.Offset)-250) > 20 {
		t.Errorf("schema %+v, want a target with a mean near 250", train.Schema)
	}
	for _, set := range []Dataset{train, test} {
		table, err := Open(t.Context(), openFile, set)
		if err != nil {
			t.Fatal(err)
		}
		var b model.Batch
		table.Batch([]int{0, table.Records() - 1}, &b)
		block := table.Block(0, table.Records())
		if len(b.Labels)+len(block.Labels) != 0 || b.Targets[0] != block.Targets[0] || b.Targets[1] != block.Targets[block.Rows-1] {
			t.Errorf("batch %+v differs from the block", b)
		}
		for r, y := range block.Targets {
			x := y/set.Schema.Target.Scale + set.Schema.Target.Offset
			if number := int(math.Round(float64(x))); math.Abs(float64(x)-float64(number)) > 1e-3 ||
				block.Features[2*r+1] != set.Schema.Features[1].Normalize(float32(number%2)) {
				t.Errorf("record %d: label %v with features %v", r, x, block.Features[2*r:2*r+2])
			}
		}
	}
	d.Label, d.Ignore = "note", nil
	if _, _, err := Describe(t.Context(), openFile, d); err == nil || !strings.Contains(err.Error(), `column note: "n0" is not a number`) {
		t.Errorf("non-numeric label: %v", err)
	}
}

func TestBatchCopiesRecordsAndReusesMemory(t *testing.T) {
	train, _, err := Describe(t.Context(), openFile, Description{
		Files: []File{writeFile(t, "a.csv", tableCSV(100))}, Label: "y", Ignore: []string{"note"}, Holdout: 0.5,
	})
	if err != nil {
		t.Fatal(err)
	}
	table, err := Open(t.Context(), openFile, train)
	if err != nil {
		t.Fatal(err)
	}
	var b model.Batch
	records := []int{7, 3, 11}
	if n := testing.AllocsPerRun(10, func() { table.Batch(records, &b) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
	for i, r := range records {
		record := table.Block(r, r+1)
		if !slices.Equal(record.Features, b.Features[2*i:2*i+2]) || record.Labels[0] != b.Labels[i] {
			t.Errorf("record %d: %v %v, want %v %v", r, b.Features[2*i:2*i+2], b.Labels[i], record.Features, record.Labels)
		}
	}
	if b.Rows != 3 || len(b.Features) != 6 || len(b.Labels) != 3 {
		t.Errorf("%+v", b)
	}
}

func TestChangedFileIsReported(t *testing.T) {
	f := writeFile(t, "a.csv", tableCSV(100))
	d := Description{Files: []File{f}, Label: "y", Ignore: []string{"note"}, Holdout: 0.5}
	train, _, err := Describe(t.Context(), openFile, d)
	if err != nil {
		t.Fatal(err)
	}
	// Even if the new content cannot be parsed, the error reports the change.
	if err := os.WriteFile(f.Path, []byte("x\n\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(t.Context(), openFile, train); err == nil || !strings.Contains(err.Error(), f.Path+" changed during the run") {
		t.Errorf("open: %v", err)
	}
	d.Files = train.Files
	if _, _, err := Describe(t.Context(), openFile, d); err == nil || !strings.Contains(err.Error(), f.Path+" changed during the run") {
		t.Errorf("describe: %v", err)
	}
}

func TestInvalidCSVIsRejected(t *testing.T) {
	unclosed := `"` + strings.Repeat("a", tabular.MaxRecordBytes+8192) // longer than the read-ahead
	for _, c := range []struct{ name, content, message string }{
		{"empty file", "", "a.csv is empty"},
		{"no records", "x,y\n", "no records after the header"},
		{"not a number", "x,y\n1,a\nabc,b\n", `a.csv:3: column x: "abc" is not a number`},
		{"not a number", "x,y\nNaN,b\n", `a.csv:2: column x: "NaN" is not a finite number`},
		{"infinity", "x,y\n-inf,b\n", `a.csv:2: column x: "-inf" is not a finite number`},
		{"too large", "x,y\n1e39,b\n", `a.csv:2: column x: "1e39" is out of range`},
		{"missing value", "x,y\n1,a\n\n ,b\n", "a.csv:4: column x: the value is missing; impute it with a setting such as 'missing: mean', add the column to 'categories' or 'ignore', or set 'bad_records'"},
		{"missing label", "x,y\n1,\n", "a.csv:2: column y: the label is empty; set 'bad_records' to skip such records"},
		{"decimal comma", "x;y\n1.234,5;a\n", `a.csv:2: column x: "1.234,5" is not a number; use a decimal point and no thousands separators, as in 1234.5`},
		{"ragged record", "x,y\n1,a\n1,a,2\n", "a.csv:3: the record has 3 columns, but the header has 2"},
		{"title", "Sales of 2024\nx,y\n1,a\n", "a.csv: the first line has one field, but a later line has 2; delete the lines above the header"},
		{"open quote", "x,y\n1,\"a\n1,b\n", "a.csv:2: a quote opens a field"},
		{"no such label", "x,Y\n1,a\n", `a.csv has no column "y" (did you mean "Y"? available: x, Y)`},
		{"same name twice", "x,y,x\n1,a,2\n", `columns 1 and 3 are both named "x"`},
		{"label only", "y\na\n", "a.csv has no feature"},
		{"one record each", "x,y\n1,a\n2,b\n", "2 records are too few for 'holdout: 0.001'"},
		{"another encoding", "x,y\n1,\xfcber\n", `the label "\xfcber" is not valid UTF-8`},
		{"long label", "x,y\n1," + strings.Repeat("a", 300), "longer than 256 bytes"},
		{"long record", "x,y\n1,a\n" + unclosed, "a.csv, after line 2: the line is longer than 1 MiB"},
		{"many columns", strings.Repeat("1,", tabular.MaxColumns+1), "too many columns: got 16386, the limit is 16384"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := Description{Files: []File{writeFile(t, "a.csv", c.content)}, Label: "y", Holdout: 0.001}
			if _, _, err := Describe(t.Context(), openFile, d); err == nil || !strings.Contains(err.Error(), c.message) {
				t.Errorf("error %v, want %q", err, c.message)
			}
		})
	}
}

// An interrupted download must not be read as a smaller table.
func TestTruncatedFileIsRejected(t *testing.T) {
	f := writeFile(t, "a.csv.gz", tableCSV(5000))
	content, err := os.ReadFile(f.Path)
	if err != nil {
		t.Fatal(err)
	}
	for _, length := range []int{5, len(content) / 2, len(content) - 1} {
		if err := os.WriteFile(f.Path, content[:length], 0o600); err != nil {
			t.Fatal(err)
		}
		d := Description{Files: []File{f}, Label: "y", Ignore: []string{"note"}, Holdout: 0.5}
		if _, _, err := Describe(t.Context(), openFile, d); err == nil || !strings.HasPrefix(err.Error(), "a.csv.gz") {
			t.Errorf("%d of %d bytes: error %v", length, len(content), err)
		}
	}
}

func TestInvalidDescriptionsAreRejected(t *testing.T) {
	valid := Description{Files: []File{writeFile(t, "a.csv", tableCSV(10))}, Label: "y", Ignore: []string{"note"}, Holdout: 0.5}
	for message, mutate := range map[string]func(*Description){
		"no files to read":                   func(d *Description) { d.Files = nil },
		"no such file":                       func(d *Description) { d.Files = []File{{Path: "missing.csv"}} },
		"is listed twice":                    func(d *Description) { d.Files = append(d.Files, d.Files[0]) },
		"label: a column name":               func(d *Description) { d.Label = "" },
		"cannot be ignored":                  func(d *Description) { d.Ignore = []string{"y", "note"} },
		`no column "nota"`:                   func(d *Description) { d.Ignore = []string{"nota"} },
		"between 0 and 1, got NaN":           func(d *Description) { d.Holdout = math.NaN() },
		"between 0 and 1, got 1":             func(d *Description) { d.Holdout = 1 },
		`unknown 'normalize' value "minmax"`: func(d *Description) { d.Normalize = "minmax" },
		`unknown 'predict' value "numbr"`:    func(d *Description) { d.Predict = "numbr" },
	} {
		d := valid
		mutate(&d)
		if _, _, err := Describe(t.Context(), openFile, d); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("error %v, want %q", err, message)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := Describe(ctx, openFile, valid); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}

func TestOversizedDatasetIsRejectedBeforeAllocation(t *testing.T) {
	d := Dataset{Format: "csv", Schema: model.Schema{Features: make([]model.Feature, 100)}, Records: math.MaxInt}
	if _, err := Open(t.Context(), openFile, d); err == nil || !strings.Contains(err.Error(), "exceed the limit") {
		t.Errorf("error %v", err)
	}
}

func TestNormalizeTogether(t *testing.T) {
	file := writeFile(t, "a.csv", "a,b,y\n1,5,0\n3,7,1\n")
	train, _, err := Describe(t.Context(), openFile, Description{
		Files: []File{file}, Test: []File{writeFile(t, "b.csv", "a,b,y\n9,9,1\n")}, Label: "y", Normalize: "together",
	})
	if err != nil {
		t.Fatal(err)
	}
	// 1, 3, 5 and 7 have the mean 4 and the variance 5.
	for _, f := range train.Schema.Features {
		if f.Offset != 4 || f.Scale < 0.4472 || f.Scale > 0.4473 {
			t.Errorf("%+v", f)
		}
	}
}

// memoryFile is an input file in memory.
type memoryFile struct{ *bytes.Reader }

func (memoryFile) Close() error { return nil }

func openBytes(content []byte) Opener {
	return func(context.Context, string) (Input, error) { return memoryFile{bytes.NewReader(content)}, nil }
}
