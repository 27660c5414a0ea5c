package dataloader

import (
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
)

// loadedData is everything that a training job gets from its files: the schema, and the training and test sets.
type loadedData struct {
	schema model.Schema
	sets   [2]*Table
}

func load(t *testing.T, d Description) loadedData {
	t.Helper()
	train, test, err := Describe(t.Context(), openFile, d)
	if err != nil {
		t.Fatal(err)
	}
	l := loadedData{schema: train.Schema}
	for i, set := range []Dataset{train, test} {
		if l.sets[i], err = Open(t.Context(), openFile, set); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

// firstStrings returns the columns of a file, and its first records as strings.
func firstStrings(t *testing.T, path string, records int) (columns []string, rows [][]string) {
	t.Helper()
	files, err := joinLabels([]File{{Path: path}})
	if err != nil {
		t.Fatal(err)
	}
	in, err := openInput(t.Context(), openFile, files[0], newestRules)
	if err != nil {
		t.Fatal(err)
	}
	defer in.close()
	r, err := in.newReader()
	for err == nil && len(rows) < records {
		var values []string
		if values, err = r.ReadStrings(); err == nil {
			rows = append(rows, slices.Clone(values))
		}
	}
	if err != nil && !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	return r.Columns().Header, rows
}

// testdata/types.* contain the same records; numpy 2.4.6 wrote the arrays and tfrecord 1.14.6 the examples. All must
// yield bit-identical tables.
func TestFormatsYieldIdenticalTables(t *testing.T) {
	content, err := os.ReadFile("testdata/types.csv")
	if err != nil {
		t.Fatal(err)
	}
	compressed := filepath.Join(t.TempDir(), "types.csv.zst")
	if err := os.WriteFile(compressed, zstdCompress(t, content), 0o600); err != nil {
		t.Fatal(err)
	}
	inOrder, byName := File{Path: "testdata/types.csv"}, writeFile(t, "types.csv", sortedColumns(t, content))
	for name, d := range map[string]Description{
		"classes":             {Label: "label", Categories: []string{"city", "hour(when) * city", "month(day)", "bin(double, 10)"}, Ignore: []string{"int8"}},
		"numbers":             {Label: "double", Predict: "number", Ignore: []string{"city", "when", "day", "label"}},
		"integers as classes": {Label: "int8", Predict: "class", Categories: []string{"bin(float, 0.1)", "uint32"}, Ignore: []string{"city", "when", "day", "label", "bool"}},
	} {
		d.Holdout, d.Seed = 0.3, 5
		for path, equivalent := range map[string]File{
			compressed: inOrder, "testdata/types.jsonl": inOrder, "testdata/types.npz": inOrder, "testdata/types.npy.gz": inOrder,
			"testdata/types.tfrecord.gz": byName, // The features of an example are unordered.
		} {
			t.Run(name+"/"+filepath.Base(path), func(t *testing.T) {
				d := d
				d.Files = []File{equivalent}
				want := load(t, d)
				d.Files = []File{{Path: path}}
				if got := load(t, d); !reflect.DeepEqual(got, want) {
					t.Errorf("%+v\n%+v\n%+v\ndiffers from\n%+v\n%+v\n%+v", got.schema, got.sets[0], got.sets[1], want.schema, want.sets[0], want.sets[1])
				}
			})
		}
	}
}

func zstdCompress(t testing.TB, content []byte) []byte {
	t.Helper()
	w, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	return w.EncodeAll(content, nil)
}

// sortedColumns returns a CSV file with its columns sorted by name.
func sortedColumns(t *testing.T, content []byte) string {
	t.Helper()
	records, err := csv.NewReader(bytes.NewReader(content)).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	names := slices.SortedFunc(slices.Values(records[0]), compareNames)
	var text strings.Builder
	w := csv.NewWriter(&text)
	for _, record := range records {
		var sorted []string
		for _, name := range names {
			sorted = append(sorted, record[slices.Index(records[0], name)])
		}
		w.Write(sorted) // to memory: cannot fail
	}
	w.Flush()
	return text.String()
}

// A list yields the same keys in formats with native lists as in its joined form in CSV.
func TestListsAreCategories(t *testing.T) {
	examples := frame(example(feature("x", 2, floats(1)), feature("genres", 1, slices.Concat(message(1, []byte("comedy")), message(1, []byte("drama")))))) +
		frame(example(feature("x", 2, floats(2)), feature("genres", 1, message(1, []byte("drama"))))) +
		frame(example(feature("x", 2, floats(3))))
	var want loadedData
	for i, c := range []invalidFile{
		{name: "a.csv", content: "x,genres\n1,comedy|drama\n2,drama\n3,\n"},
		{name: "a.jsonl", content: `{"x": 1, "genres": ["comedy", "drama"]}` + "\n" + `{"x": 2, "genres": ["drama"]}` + "\n" + `{"x": 3, "genres": []}`},
		{name: "a.tfrecord", content: examples},
	} {
		file := writeFile(t, c.name, c.content)
		got := load(t, Description{Files: []File{file}, Test: []File{writeFile(t, "test-"+c.name, c.content)}, Label: "x", Categories: []string{"each(genres)"}})
		if i == 0 {
			want = got
		}
		if !reflect.DeepEqual(got, want) || len(got.sets[0].Keys()) != 2 {
			t.Errorf("%s: %+v, want %+v", c.name, got.sets[0], want.sets[0])
		}
	}
}

func TestFormatOf(t *testing.T) {
	for path, want := range map[string]string{
		"a.csv": "csv", "a.tsv.gz": "csv", "dir.csv/b.ndjson.zst": "jsonl", "s3://bucket/a.svm.gz?region=x": "libsvm", "a.tfrecord-00001-of-00010": "tfrecord",
		"a.tfrecords.gz": "tfrecord", "a.npz": "npz", "train-images-idx3-ubyte.gz": "idx", "a.parquet": "parquet",
		"a.txt": "csv", "a.json.gz": "jsonl", "a.xlsx": "xlsx", "a.csv.zip": "zip", "a.md": "", "a.parquet.gz": "", "csv": "", "a.csv.bz2": "",
	} {
		format, err := FormatOf(path)
		if format != want || (err == nil) != (want != "") {
			t.Errorf("%s is %q, want %q; error %v", path, format, want, err)
		}
		if err != nil && !strings.Contains(err.Error(), ".jsonl") {
			t.Errorf("the error lists no formats: %v", err)
		}
	}
}

func TestCompareNamesUsesNaturalOrder(t *testing.T) {
	names := []string{"f10", "label", "f0", "x2y10", "f9", "f09a", "x2y9", "f", "f100"}
	slices.SortFunc(names, compareNames)
	if want := []string{"f", "f0", "f9", "f09a", "f10", "f100", "label", "x2y9", "x2y10"}; !slices.Equal(names, want) {
		t.Errorf("%v, want %v", names, want)
	}
}

// invalidFile is a file that must be rejected, with a substring of the expected error.
type invalidFile struct{ name, content, message string }

func checkRejected(t *testing.T, files []invalidFile) {
	t.Helper()
	for _, c := range files {
		_, _, err := Describe(t.Context(), openBytes([]byte(c.content)), Description{Files: []File{{Path: c.name}}, Label: "y", Holdout: 0.5})
		if err == nil || !strings.Contains(err.Error(), c.message) {
			t.Errorf("%.60q: error %v, want %q", c.content, err, c.message)
		}
	}
}

// checkRows is the conformance check for row formats: a reader may reject its input with an error that names the file,
// but must not panic or return a non-finite value. It returns the number of records.
func checkRows(t *testing.T, open func() (*tabular.RowReader, error)) (records int) {
	t.Helper()
	checkError := func(err error) {
		if !errors.Is(err, io.EOF) && !strings.HasPrefix(err.Error(), "fuzz") {
			t.Errorf("the error does not name the file: %v", err)
		}
	}
	r, err := open()
	if err != nil {
		checkError(err)
		return 0
	}
	var values []string
	for err == nil {
		if values, err = r.ReadStrings(); err == nil {
			records++
			if len(values) != len(r.Header) {
				t.Fatalf("%d values for %d columns", len(values), len(r.Header))
			}
		}
	}
	checkError(err)
	columns := r.Header
	if len(columns) < 2 {
		return records
	}
	if r, err = open(); err != nil {
		t.Fatalf("reopening the file: %v", err)
	}
	if err := errors.Join(r.Bind(columns[0], false, columns[1:]), r.BindCategories([]model.Category{{Terms: []model.Term{{Column: columns[1]}}}})); err != nil {
		t.Fatalf("binding an existing column: %v", err)
	}
	features := make([]float32, len(columns)-1)
	for {
		label, err := r.ReadRecord(features)
		if err != nil {
			checkError(err)
			return records
		}
		if label == "" || !kernel.Finite(features) {
			t.Errorf("invalid record accepted: features %v, class %q", features, label)
		}
	}
}

// newestRules holds the rules of new runs.
var newestRules = tabular.Rules{Edition: edition.Newest}
