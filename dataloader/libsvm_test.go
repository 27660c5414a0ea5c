package dataloader

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/format/libsvm"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
)

// The highest index differs between files, as it does in the well-known LibSVM datasets.
func TestLibSVMFeaturesAreDense(t *testing.T) {
	a := writeFile(t, "a.libsvm", "+1 1:0.5 3:-2 # a comment\n# nothing else\n-1 qid:7 2:1\n")
	b := writeFile(t, "b.svm", "1 5:4\n")
	test := writeFile(t, "test.svm.gz", "-1 1:8 9:1\n")
	for _, c := range []struct {
		files    []File
		columns  []string
		features []float32
	}{
		{[]File{a}, []string{"f1", "f2", "f3"}, []float32{0.5, 0, -2, 0, 1, 0}},
		{[]File{a, b}, []string{"f1", "f2", "f3", "f4", "f5"}, []float32{0.5, 0, -2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 4}},
		{[]File{a, writeFile(t, "c.svm", "1 0:2")}, []string{"f0", "f1", "f2", "f3"}, []float32{0, 0.5, 0, -2, 0, 0, 1, 0, 2, 0, 0, 0}},
	} {
		got := load(t, Description{Files: c.files, Test: []File{test}, Label: "label", Normalize: "none"})
		var columns []string
		for _, f := range got.schema.Features {
			columns = append(columns, f.Name)
		}
		if !slices.Equal(columns, c.columns) || !slices.Equal(got.sets[0].features, c.features) || !slices.Equal(got.schema.Classes, []string{"-1", "1"}) {
			t.Errorf("%v %v %v, want %v %v", columns, got.sets[0].features, got.schema.Classes, c.columns, c.features)
		}
		if x := got.sets[1].features[slices.Index(columns, "f1")]; x != 8 {
			t.Errorf("f1 of the test is %v", x)
		}
	}
	columns, rows := firstStrings(t, a.Path, 5)
	if !slices.Equal(columns, []string{"label", "f1", "f2", "f3"}) || !slices.Equal(rows[1], []string{"-1", "0", "1", "0"}) {
		t.Errorf("%q %q", columns, rows)
	}
}

// each(features) reads indexes of any size as a list, equal to the same list in a CSV file.
func TestLibSVMIndexesAreAList(t *testing.T) {
	const sparse = "1 qid:7 20000:1 9999999999:1.0 3:0\n0 qid:7\n1 qid:8 3:1 # a comment\n0 qid:9 20000:1\n"
	d := Description{Label: "label", HoldOut: "last", Holdout: 0.25, Categories: []string{"each(features)", "qid", "hash(each(features), 100) * qid"}}
	d.Files = []File{writeFile(t, "a.csv", "label,qid,features\n1,7,20000|9999999999\n0,7,\n1,8,3\n0,9,20000\n")}
	want := load(t, d)
	d.Files = []File{writeFile(t, "a.svm", sparse)}
	if got := load(t, d); !reflect.DeepEqual(got, want) || !slices.Equal(want.sets[0].bagOffsets, []uint32{0, 2, 3, 5, 5, 6, 6, 7, 8, 9}) {
		t.Errorf("%+v\n%+v, want\n%+v\n%+v", got.schema, got.sets[0], want.schema, want.sets[0])
	}
	train, _, err := Describe(t.Context(), openFile, d)
	if err != nil {
		t.Fatal(err)
	}
	var values []string
	if err := ReadTexts(t.Context(), openFile, train, []string{"qid", "features"}, func(fields []string) error {
		values = append(values, strings.Join(fields, ":"))
		return nil
	}); err != nil || !slices.Equal(values, []string{"7:20000|9999999999", "7:", "8:3"}) {
		t.Errorf("got %q, %v", values, err)
	}
}

// Feature indexes may be 64-bit hashes.
func TestLibSVMIndexesHave64Bits(t *testing.T) {
	file := writeFile(t, "a.svm", "0 18446744073709551615:1\n1 9223372036854775808:1\n0 18446744073709551615:1\n1 9223372036854775808:1\n")
	d := Description{Files: []File{file}, Label: "label", HoldOut: "last", Holdout: 0.3, Categories: []string{"each(features)"}}
	if _, _, err := Describe(t.Context(), openFile, d); err == nil || !strings.Contains(err.Error(), "invalid feature index") {
		t.Errorf("the first edition: %v", err)
	}
	d.Edition = edition.Newest
	if got := load(t, d); len(got.sets[0].Keys()) != 2 {
		t.Errorf("%d keys, want 2", len(got.sets[0].Keys()))
	}
}

// qid can be a category alongside numeric columns.
func TestLibSVMQueryIsACategory(t *testing.T) {
	d := Description{Files: []File{writeFile(t, "a.svm", "1 qid:7 1:5\n0 qid:7 2:1\n1 qid:8 1:1\n")}, Label: "label", HoldOut: "last", Holdout: 0.3, Categories: []string{"qid"}, Normalize: "none"}
	got := load(t, d)
	if len(got.schema.Features) != 2 || !slices.Equal(got.sets[0].features, []float32{5, 0, 0, 1}) || len(got.sets[0].Keys()) != 1 {
		t.Errorf("%+v %+v", got.schema, got.sets[0])
	}
}

// Prediction input may have fewer or more features than the model. Zero-based input for a one-based model is an error,
// because every value would be shifted.
func TestLibSVMRejectsZeroBasedInputForOneBasedModel(t *testing.T) {
	for content, want := range map[string]string{
		"1:5 7:1\n": "", "1 2:5\n": "", "1 1:5\n1 0:5 1:1\n": "a.svm:2: feature indexes must start at 1, but this record has feature 0",
	} {
		err := ReadRecords(t.Context(), openBytes([]byte(content)), "a.svm", []string{"f1", "f2"}, nil, nil, false, func(string) {}, func([]string, func(int, error) error) error { return nil })
		if (err == nil && want != "") || (err != nil && (want == "" || !strings.HasPrefix(err.Error(), want))) {
			t.Errorf("%q: %v, want %q", content, err, want)
		}
	}
}

func TestInvalidLibSVMIsRejected(t *testing.T) {
	checkRejected(t, []invalidFile{
		{"a.svm", "1 1:1\n1 x:1", `a.svm:2: invalid feature index "x": expected a non-negative integer`},
		{"a.svm", "1 1:1 5", `a.svm:1: invalid feature "5": expected index:value`},
		{"a.svm", "1 1:1 1:2", "a.svm:1: duplicate column f1"},
		{"a.svm", "1:1 2:2", "a.svm:1: the label is missing"},
		{"a.svm", "1 99999999999:1", "a.svm:1: feature 99999999999 exceeds the limit of 16383 columns"},
		{"a.svm", "1 1:1", `a.svm has no column "y" (available: f1, label)`},
	})
	for content, message := range map[string]string{
		"1 qid:1 1:1\n1 qid:1 5:0.5": "a.svm:2: feature 5 has the value \"0.5\", but each(features) only records whether a feature is present; write 5:1",
		"1 qid:1 x:1":                `a.svm:1: invalid feature index "x": expected a non-negative integer`,
		"1 1:1":                      "a.svm:1: the query id is missing",
	} {
		d := Description{Files: []File{{Path: "a.svm"}}, Label: "label", Holdout: 0.5, Categories: []string{"each(features)", "qid"}}
		if _, _, err := Describe(t.Context(), openBytes([]byte(content)), d); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("%q: error %v, want %q", content, err, message)
		}
	}
	d := Description{Files: []File{{Path: "a.svm"}}, Label: "label", Holdout: 0.5}
	if _, _, err := Describe(t.Context(), openBytes([]byte("1 1:a\n2 1:1")), d); err == nil || !strings.HasPrefix(err.Error(), `a.svm:1: column f1: "a" is not a number; `) {
		t.Errorf("error %v", err)
	}
}

func FuzzLibSVM(f *testing.F) {
	for _, seed := range []string{"+1 1:0.5 3:-2 # x\n-1 qid:7 2:1", "1 0:1\n:1", "a:b", "1 12:1\n2 16384:1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, content string) {
		checkRows(t, func() (*tabular.RowReader, error) {
			return libsvm.NewReader("fuzz", strings.NewReader(content), nil), nil
		})
	})
}
