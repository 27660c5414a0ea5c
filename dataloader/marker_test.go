package dataloader

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/internal/edition"
)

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
		unlabelled := 0
		d := markedDescription(writeFile(t, "a.csv", markedCSV(marker, word)))
		d.LeftOut = func(err error) {
			if IsUnlabelled(err) {
				unlabelled++
			}
		}
		if got := load(t, d); !reflect.DeepEqual(got, want) || unlabelled != 20 {
			t.Errorf("%s: %d records without a label, and %+v, want %+v", marker, unlabelled, got.schema, want.schema)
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
	var want loaded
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
