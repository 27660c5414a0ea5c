package registry

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// TestInitDetectsRegressionOrClassification checks the workflow for several kinds of labels. writeWorkflow also
// compiles it.
func TestInitDetectsRegressionOrClassification(t *testing.T) {
	for name, test := range map[string]struct {
		label func(i int) string
		want  string
	}{
		"prices":       {func(i int) string { return fmt.Sprintf("%.2f", 100000+float64(i)*99.5) }, "predict: number"},
		"whole prices": {func(i int) string { return fmt.Sprint(i * i) }, "predict: number"},
		"words":        {func(i int) string { return []string{"ham", "spam"}[i%2] }, "Trains a classifier"},
		"digits":       {func(i int) string { return fmt.Sprint(i % 10) }, "Trains a classifier"},
		"half stars":   {func(i int) string { return fmt.Sprint(float64(i%8) / 2) }, "predict: number"},
	} {
		directory := t.TempDir()
		var text strings.Builder
		text.WriteString("size,what\n")
		for i := range 400 {
			fmt.Fprintf(&text, "%d,%s\n", i, test.label(i))
		}
		if err := os.WriteFile(filepath.Join(directory, "data.csv"), []byte(text.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := writeWorkflow(t.Context(), directory, initOptions{noComparison: true}, io.Discard, io.Discard); err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		written, err := os.ReadFile(filepath.Join(directory, "workflow.yaml"))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(written), test.want) {
			t.Errorf("%s: %q is missing in\n%s", name, test.want, written)
		}
	}
}

// initAndSplit runs 'weir init' on a file and then the workflow's split step. It returns the workflow and the number of
// records read.
func initAndSplit(t *testing.T, path string, arguments ...string) (text string, records int) {
	t.Helper()
	directory := filepath.Join(t.TempDir(), "x")
	if _, err := run(t, append([]string{"init", directory, "--data", path, "--no-trial"}, arguments...)...); err != nil {
		t.Fatal(err)
	}
	written, err := os.ReadFile(filepath.Join(directory, "workflow.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	compiled, err := workflow.Compile("workflow.yaml", string(written), workflow.Options{Inputs: map[string]string{"data": fmt.Sprintf("%q", path)}})
	if err != nil {
		t.Fatal(err)
	}
	outputs, err := worker.Split(t.Context(), worker.Step{Spec: &weirv1.TaskSpec{Config: compiled.Steps()[0].GetConfig(), Edition: uint32(edition.Newest)}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Errorf("%v in\n%s", err, written)
		return string(written), 0
	}
	return string(written), outputs["records"].(int)
}

// writeNumbersCSV writes a file with 2000 records and returns its path. values overrides column x, by record index.
func writeNumbersCSV(t *testing.T, values map[int]string) string {
	t.Helper()
	var text strings.Builder
	text.WriteString("x,z,y\n")
	for i := range 2000 {
		x, other := values[i]
		if !other {
			x = fmt.Sprint(3 * i) // not a row counter
		}
		fmt.Fprintf(&text, "%s,%d,%d\n", x, i%7, i%2)
	}
	path := filepath.Join(t.TempDir(), "a.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// init and inspect must suggest the same split step, and it must run wherever in the file the irregular values are.
func TestProposalsRun(t *testing.T) {
	for name, c := range map[string]struct {
		values  map[int]string
		want    string
		records int
	}{
		"one word":     {map[int]string{1500: "hello"}, "bad_records: 1 # Maximum number of invalid records to skip. The first error of each kind:\n      #   a.csv:1502: column x: \"hello\" is not a number\n", 1999},
		"no numbers":   {map[int]string{3: "-inf", 1999: "inf"}, "bad_records: 2 #", 1998},
		"a late gap":   {map[int]string{1000: ""}, "missing: mean # Imputes missing numbers (found in 1 column).\n      missing_indicator: true #", 2000},
		"gap and word": {map[int]string{1000: "", 1001: "word"}, "bad_records: 1 #", 1999},
	} {
		path := writeNumbersCSV(t, c.values)
		text, records := initAndSplit(t, path)
		if !strings.Contains(text, c.want) || records != c.records {
			t.Errorf("%s: %d records, want %d and %q in\n%s", name, records, c.records, c.want, text)
		}
		inspected, err := run(t, "data", "inspect", path)
		if err != nil {
			t.Fatal(err)
		}
		if _, split, found := strings.Cut(inspected, "\nsteps:\n"); !found || !strings.Contains(text, split) {
			t.Errorf("%s: inspect proposes\n%s\ninit\n%s", name, split, text)
		}
	}
}

// Records without a label are skipped like other invalid records.
func TestLabelsMayBeMissing(t *testing.T) {
	path := writeNumbersCSV(t, map[int]string{5: "", 7: "n/a", 1999: "1e39"})
	if text, records := initAndSplit(t, path, "--label", "x"); records != 1997 || !strings.Contains(text, "predict: number") || !strings.Contains(text, "bad_records: 3 #") {
		t.Errorf("got %d records with the workflow\n%s", records, text)
	}
}

func TestInspectReportsUnexpectedValues(t *testing.T) {
	text, err := run(t, "data", "inspect", writeNumbersCSV(t, map[int]string{41: "hello", 50: "inf"}))
	if want := `2 of 2000 values do not match the column's type: a.csv:43: column x: "hello" is not a number`; err != nil || !strings.Contains(text, want) {
		t.Errorf("%v, want %q in\n%s", err, want, text)
	}
	text, err = run(t, "data", "inspect", writeNumbersCSV(t, map[int]string{41: "hello"}), "--records", "20", "-o", "json")
	var got struct {
		Records int
		Partial bool
		Split   map[string]any
	}
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		t.Fatal(err)
	}
	if err != nil || got.Records != 20 || !got.Partial || got.Split["bad_records"] != nil {
		t.Errorf("%v: %+v", err, got)
	}
}

// Many example datasets have no header row.
func TestInspectDetectsMissingHeader(t *testing.T) {
	for content, want := range map[string]string{
		"5.1,3.5,Iris-setosa\n4.9,3,Iris-setosa\n5.9,3,Iris-virginica\n": "if the first line is data",
		"0,1,2\n4.9,3,a\n5.9,3,b\n":                                      "",
		"Sales,\nx,y\n1,2\n3,4\n":                                        "",
		"Sales,\n1,2\n3,4\n":                                             "column 2: has values but no name",
		",x,y\n0,5,1\n1,6,2\n2,7,1\n":                                    "",
	} {
		path := filepath.Join(t.TempDir(), "a.csv")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		text, err := run(t, "data", "inspect", path)
		if err != nil || !strings.Contains(text, want) || (want == "" && (strings.Contains(text, "first line is data") || strings.Contains(text, "no name"))) {
			t.Errorf("%v, want %q in\n%s", err, want, text)
		}
	}
}

// Empty or unusable files must cause an error, not a panic or an invalid workflow.
func TestUnusableFilesAreRejected(t *testing.T) {
	var rows bytes.Buffer
	if err := parquet.Write(&rows, []struct{ X, Y int64 }{}); err != nil {
		t.Fatal(err)
	}
	var prices strings.Builder
	prices.WriteString("x;price\n")
	for i := range 100 {
		fmt.Fprintf(&prices, "%d;1,%03d\n", i, i)
	}
	for name, c := range map[string]struct{ file, content, want string }{
		"only a header":       {"a.csv", "x,y\n", "the header has 2 columns (x, y), but there are no records"},
		"only bad records":    {"a.csv", "x,y\n1\n2\n", "none of its 2 records can be read: a.csv:2: the record has 1 columns, but the header has 2"},
		"nothing":             {"a.jsonl", "", "no records"},
		"no indexes":          {"a.libsvm", "", "no records"},
		"no examples":         {"a.tfrecord", "", "no records"},
		"no rows":             {"a.parquet", rows.String(), "the header has 2 columns (X, Y), but there are no records"},
		"no array":            {"a.npy", "\x93NUMPY\x01\x00\x4e\x00" + fmt.Sprintf("%-78s", "{'descr': '<f4', 'fortran_order': False, 'shape': (0, 2), }"), "the header has 2 columns (f0, f1), but there are no records"},
		"prices with a comma": {"a.csv", prices.String(), `label column price looks numeric, but 100 of 100 values do not match the column's type: a.csv:2: column price: "1,000" is not a number: use a decimal point`},
	} {
		path := filepath.Join(t.TempDir(), c.file)
		if err := os.WriteFile(path, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if text, err := run(t, "data", "inspect", path); err != nil || !strings.Contains(text, "Cannot suggest a split step: "+path+": "+c.want) {
			t.Errorf("%s: %v, want %q in\n%s", name, err, c.want, text)
		}
		directory := filepath.Join(t.TempDir(), "x")
		if _, err := run(t, "init", directory, "--data", path); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: init: %v, want %q", name, err, c.want)
		}
		if _, err := os.Stat(directory); err == nil {
			t.Errorf("%s: init created the directory despite the error", name)
		}
	}
}
