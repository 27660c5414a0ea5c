package dataloader

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model"
)

type person struct {
	Age    *float64 `parquet:"age"`
	Income *int64   `parquet:"income,dict"`
	Height float32  `parquet:"height"`
	Y      string   `parquet:"y"`
}

// missingFiles returns the same records in formats that write missing values in different ways.
func missingFiles(t *testing.T) map[string][]byte {
	t.Helper()
	age, income := func(x float64) *float64 { return &x }, func(x int64) *int64 { return &x }
	nan := float32(math.NaN())
	var columns bytes.Buffer
	if err := parquet.Write(&columns, []person{
		{age(20), income(5), 1, "a"}, {nil, nil, nan, "b"}, {age(math.NaN()), income(7), 3, "a"}, {age(40), nil, 5, "b"}, {age(60), income(9), 7, "a"},
	}); err != nil {
		t.Fatal(err)
	}
	return map[string][]byte{
		"a.csv":     []byte("age,income,height,y\n20,5,1,a\n,,nan,b\nNaN,7,3,a\n40, ,5,b\n60,9,7,a\n"),
		"a.jsonl":   []byte(`{"age":20,"income":5,"height":1,"y":"a"}` + "\n" + `{"age":null,"height":"","y":"b"}` + "\n" + `{"income":7,"height":3,"y":"a"}` + "\n" + `{"age":40,"height":5,"y":"b"}` + "\n" + `{"age":60,"income":9,"height":7,"y":"a"}`),
		"a.parquet": columns.Bytes(),
	}
}

// The last record is the test set, so the means are over the first four.
func TestMissingNumbersAreImputed(t *testing.T) {
	for name, content := range missingFiles(t) {
		d := Description{
			Files: []File{{Path: name}}, Label: "y", HoldOut: "last", Holdout: 0.2, Normalize: "none",
			Missing: map[string]string{AllColumns: "mean", "income": "-1"}, MissingIndicator: true,
		}
		train, test, err := Describe(t.Context(), openBytes(content), d)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if want := []model.Feature{
			{Name: "age", Scale: 1, Missing: new(float32(30))},
			{Name: "age", Scale: 1, Indicator: true},
			{Name: "income", Scale: 1, Missing: new(float32(-1))},
			{Name: "income", Scale: 1, Indicator: true},
			{Name: "height", Scale: 1, Missing: new(float32(3))},
			{Name: "height", Scale: 1, Indicator: true},
		}; !reflect.DeepEqual(train.Schema.Features, want) {
			t.Errorf("%s: features %+v", name, train.Schema.Features)
		}
		for set, want := range map[*Dataset][]float32{
			&train: {20, 0, 5, 0, 1, 0, 30, 1, -1, 1, 3, 1, 30, 1, 7, 0, 3, 0, 40, 0, -1, 1, 5, 0},
			&test:  {60, 0, 9, 0, 7, 0},
		} {
			table, err := Open(t.Context(), openBytes(content), *set)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if !slices.Equal(table.features, want) {
				t.Errorf("%s: %v, want %v", name, table.features, want)
			}
		}
	}
}

// The mean and deviation are computed over the present values, and a missing value becomes the mean.
func TestMissingNumbersAreNormalized(t *testing.T) {
	for _, normalize := range []string{normalizeStandard, normalizeTogether} {
		d := Description{Files: []File{{Path: "a.csv"}}, Label: "y", Holdout: 0.2, HoldOut: "last", Normalize: normalize, Missing: map[string]string{"x": "mean"}}
		train, _, err := Describe(t.Context(), openBytes([]byte("x,y\n1,a\n,b\n3,a\n,b\n9,a\n")), d)
		if err != nil {
			t.Fatal(err)
		}
		if want := (model.Feature{Name: "x", Offset: 2, Scale: 1, Missing: new(float32(2))}); !reflect.DeepEqual(train.Schema.Features[0], want) {
			t.Errorf("%s: %+v, want %+v", normalize, train.Schema.Features[0], want)
		}
	}
}

func TestImputationErrors(t *testing.T) {
	for message, missing := range map[string]map[string]string{
		`a.csv:3: column x: the value is missing`:             nil,
		`a.csv:3: column z: the value is missing`:             {"x": "mean"},
		`a.csv:5: column x: "inf" is not a finite`:            {AllColumns: "0"},
		`a.csv has no numeric feature "xx" (did you me`:       {"xx": "mean"},
		`column "city" is categorical`:                        {"city": "mean"},
		`column x: "median" must be 'fail', 'mean', 'keep'`:   {"x": "median"},
		`column "empty" is missing in all 3 training records`: {AllColumns: "mean"},
	} {
		content := "x,z,empty,label\n1,1,,a\n,,,b\n3,1,,a\n4,1,,b\n"
		d := Description{Files: []File{{Path: "a.csv"}}, Label: "label", Holdout: 0.2, HoldOut: "last", Missing: missing}
		if missing["city"] != "" {
			content = strings.ReplaceAll(content, "empty", "city")
			d.Categories = []string{"city"}
		} else if missing["empty"] == "" && missing[AllColumns] != "mean" {
			d.Ignore = []string{"empty"}
		}
		if strings.Contains(message, "inf") {
			content = edit.First(content, "4,", "inf,")
		}
		if _, _, err := Describe(t.Context(), openBytes([]byte(content)), d); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("%v: error %v, want %q", missing, err, message)
		}
	}
}

// markedCSV returns records with missing values in each column. They are written as word in the string column, and as
// marker in the numeric, numeric categorical and label columns.
func markedCSV(marker, word string) string {
	var text strings.Builder
	text.WriteString("x,zip,city,y\n")
	for i := range 200 {
		x, zip, city, y := fmt.Sprint(i%7), fmt.Sprint(1000+i%5), []string{"Oslo", "Rome"}[i%2], fmt.Sprint(i%3)
		switch i % 10 {
		case 3:
			x = marker
		case 5:
			zip = marker
		case 7:
			city = word
		case 9:
			y = marker
		}
		fmt.Fprintf(&text, "%s,%s,%s,%s\n", x, zip, city, y)
	}
	return text.String()
}

func markedDescription(file File) Description {
	return Description{
		Edition: edition.Newest, Files: []File{file}, Label: "y", Categories: []string{"zip", "city"}, Missing: map[string]string{"x": "mean"},
		Holdout: 0.3, Seed: 1, BadRecords: 20,
	}
}

// All default markers are equivalent to an empty field.
func TestDefaultMissingValueMarkers(t *testing.T) {
	want := load(t, markedDescription(writeFile(t, "a.csv", markedCSV("", ""))))
	for _, marker := range []string{"NA", "N/A", "#N/A", "<NA>", "NaN", "nan", "null", "NULL", " NA ", "None", "?", "-", "."} {
		word := marker
		if slices.Contains([]string{"None", "?", "-", "."}, marker) {
			word = "" // In a string column, these are ordinary values.
		}
		unlabeled := 0
		d := markedDescription(writeFile(t, "a.csv", markedCSV(marker, word)))
		d.LeftOut = func(err error) {
			if IsUnlabelled(err) {
				unlabeled++
			}
		}
		if got := load(t, d); !reflect.DeepEqual(got, want) || unlabeled != 20 {
			t.Errorf("%s: %d records without a label, and %+v, want %+v", marker, unlabeled, got.schema, want.schema)
		}
	}
	if got := load(t, markedDescription(writeFile(t, "a.csv", markedCSV("", "?")))); len(got.sets[0].Keys()) != len(want.sets[0].Keys()) || reflect.DeepEqual(got, want) {
		t.Errorf("? in a string column is not a separate value: %d keys", len(got.sets[0].Keys()))
	}
}

// MissingValues replaces the default markers in both numeric and string columns.
func TestCustomMissingValueMarkers(t *testing.T) {
	want := load(t, markedDescription(writeFile(t, "a.csv", markedCSV("", ""))))
	want.schema.MissingValues = []string{"-999", "none"}
	want.schema.Quantities = nil // All columns have the same list.
	for name, content := range map[string]string{"a.csv": markedCSV("-999.0", "none"), "b.csv": markedCSV("none", "-999")} {
		d := markedDescription(writeFile(t, name, content))
		d.MissingValues = []string{"-999", "none"}
		if got := load(t, d); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", name, got.schema, want.schema)
		}
	}
	d := markedDescription(writeFile(t, "a.csv", markedCSV("", "NA")))
	d.MissingValues = []string{}
	if got := load(t, d); len(got.schema.Classes) != 3 || reflect.DeepEqual(got.sets, want.sets) {
		t.Errorf("NA is missing although MissingValues is empty: %+v", got.schema)
	}
}

type markerRow struct {
	X int64  `parquet:"x"`
	C string `parquet:"c"`
	Y string `parquet:"y"`
}

func TestMarkersInAllFormats(t *testing.T) {
	rows := []markerRow{{1, "a", "k"}, {-1, "NA", "l"}, {3, "b", "k"}, {4, "a", "l"}, {5, "", "k"}}
	var text, lines strings.Builder
	text.WriteString("x,c,y\n")
	for _, r := range rows {
		fmt.Fprintf(&text, "%d,%s,%s\n", r.X, r.C, r.Y)
		fmt.Fprintf(&lines, `{"x": %d, "c": %q, "y": %q}`+"\n", r.X, r.C, r.Y)
	}
	var columns bytes.Buffer
	if err := parquet.Write(&columns, rows); err != nil {
		t.Fatal(err)
	}
	var want loadedData
	for i, c := range []invalidFile{{name: "a.csv", content: text.String()}, {name: "a.jsonl", content: lines.String()}, {name: "a.parquet", content: columns.String()}} {
		got := load(t, Description{
			Edition: edition.Newest, Files: []File{writeFile(t, c.name, c.content)}, Label: "y", Categories: []string{"c"}, HoldOut: "last", Holdout: 0.2,
			Missing: map[string]string{"x": "mean"}, MissingIndicator: true, MissingValues: []string{"NA", "-1"}, Normalize: "none",
		})
		if i == 0 {
			want = got
		}
		if !reflect.DeepEqual(got, want) || !slices.Equal(got.sets[0].features, []float32{1, 0, 8. / 3, 1, 3, 0, 4, 0}) {
			t.Errorf("%s: %+v %v, want %+v", c.name, got.schema, got.sets[0].features, want.schema)
		}
	}
}

// Datasets of edition 1 keep their interpretation.
func TestFirstEditionHasNoMarkers(t *testing.T) {
	d := markedDescription(writeFile(t, "a.csv", markedCSV("NA", "NA")))
	d.Edition, d.BadRecords, d.Ignore, d.Missing = 0, 0, []string{"x"}, nil
	if got := load(t, d); len(got.schema.Classes) != 4 || len(got.sets[0].Keys()) != 6+3 {
		t.Errorf("%d classes and %d keys", len(got.schema.Classes), len(got.sets[0].Keys()))
	}
}
