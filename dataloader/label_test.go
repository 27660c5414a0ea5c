package dataloader

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// labelCSV returns CSV text with the given number of records and generated labels.
func labelCSV(records int, label func(i int) string) string {
	var text strings.Builder
	text.WriteString("x,y\n")
	for i := range records {
		fmt.Fprintf(&text, "%d,%s\n", i, label(i))
	}
	return text.String()
}

func TestNumericLookingLabelRequiresPredict(t *testing.T) {
	for name, c := range map[string]struct {
		label   func(i int) string
		wantErr string
	}{
		"prices":       {func(i int) string { return fmt.Sprint(float64(i) + 0.5) }, `column "y" has 900 distinct numbers; set 'predict: number'`},
		"whole prices": {func(i int) string { return fmt.Sprint(i * i) }, "'threshold' for binary classification"},
		"half steps":   {func(i int) string { return fmt.Sprint(float64(i%18) / 2) }, ""},
		"digits":       {func(i int) string { return fmt.Sprint(i % 10) }, ""},
		"many classes": {func(i int) string { return fmt.Sprint(i % 200) }, ""},
		"words":        {func(i int) string { return fmt.Sprintf("n%d", i) }, ""},
	} {
		content := []byte(labelCSV(900, c.label))
		d := Description{Files: []File{{Path: "a.csv"}}, Label: "y", Holdout: 0.5}
		_, _, err := Describe(t.Context(), openBytes(content), d)
		if (err != nil) != (c.wantErr != "") || (err != nil && !strings.Contains(err.Error(), c.wantErr)) {
			t.Errorf("%s: error %v, want %q", name, err, c.wantErr)
		}
		d.Predict = "class"
		if _, _, err := Describe(t.Context(), openBytes(content), d); err != nil {
			t.Errorf("%s: with 'predict: class': %v", name, err)
		}
	}
}

// A label that is not in Classes makes the record invalid, both in Describe and in Open.
func TestGivenClasses(t *testing.T) {
	for name, content := range map[string]string{
		"a.csv":     "x,y\n1,0\n2,1\n3,7\n4,1\n5,1\n6,0\n",
		"a.jsonl":   "{\"x\":1,\"y\":0}\n{\"x\":2,\"y\":1}\n{\"x\":3,\"y\":7}\n{\"x\":4,\"y\":1}\n{\"x\":5,\"y\":1}\n{\"x\":6,\"y\":0}\n",
		"a.parquet": parquetLabels(t, 0, 1, 7, 1, 1, 0),
	} {
		d := Description{Files: []File{{Path: name}}, Label: "y", Holdout: 0.2, HoldOut: "last", Normalize: "none", Classes: []string{"1", "0", "unseen"}}
		_, _, err := Describe(t.Context(), openBytes([]byte(content)), d)
		if err == nil || !strings.HasPrefix(err.Error(), name) || !strings.Contains(err.Error(), `column y: "7" is not one of the classes 1, 0, unseen`) {
			t.Errorf("%s: error %v", name, err)
		}
		d.BadRecords = 1
		train, test, err := Describe(t.Context(), openBytes([]byte(content)), d)
		if err != nil {
			t.Fatal(err)
		}
		table, err := Open(t.Context(), openBytes([]byte(content)), train)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(train.Schema.Classes, d.Classes) || !slices.Equal(table.labels, []int32{1, 0, 0, 0}) || !slices.Equal(table.features, []float32{1, 2, 4, 5}) || test.Records != 1 {
			t.Errorf("%s: classes %q, labels %v of %v", name, train.Schema.Classes, table.labels, table.features)
		}
	}
}

func TestInvalidClassesAreRejected(t *testing.T) {
	threshold := float32(1)
	for message, d := range map[string]Description{
		"'classes' must have between 2": {Classes: []string{"1"}},
		`"1" is empty, has leading`:     {Classes: []string{"1", "0", "1"}},
		"remove one of them":            {Classes: []string{"1", "0"}, Threshold: &threshold},
	} {
		d.Files, d.Label, d.Holdout = []File{{Path: "a.csv"}}, "y", 0.5
		if _, _, err := Describe(t.Context(), openBytes([]byte("x,y\n1,1\n2,1\n")), d); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("%v: error %v, want %q", d.Classes, err, message)
		}
	}
}

// parquetLabels returns a file in which x counts from 1 and y has the given values.
func parquetLabels(t *testing.T, labels ...int64) string {
	t.Helper()
	type row struct {
		X int64 `parquet:"x"`
		Y int64 `parquet:"y"`
	}
	var rows []row
	for i, y := range labels {
		rows = append(rows, row{int64(i + 1), y})
	}
	var content bytes.Buffer
	if err := parquet.Write(&content, rows); err != nil {
		t.Fatal(err)
	}
	return content.String()
}

func TestClassesThatDifferOnlyInCase(t *testing.T) {
	spellings := []string{"No", "Yes", "no", "YES", "No", "yes", "Yes"}
	content := []byte(labelCSV(700, func(i int) string { return spellings[i%len(spellings)] }))
	d := Description{Edition: edition.Newest, Files: []File{{Path: "a.csv"}}, Label: "y", Holdout: 0.5}
	const message = `classes that differ only in case: No, no; to merge them, set 'classes: [No, Yes]'; to keep them separate, set 'predict: class'`
	if _, _, err := Describe(t.Context(), openBytes(content), d); err == nil || !strings.Contains(err.Error(), message) {
		t.Errorf("error %v, want %q", err, message)
	}
	caseSensitive := d
	caseSensitive.Predict = "class"
	train, _, err := Describe(t.Context(), openBytes(content), caseSensitive)
	if err != nil || !slices.Equal(train.Schema.Classes, []string{"No", "YES", "Yes", "no", "yes"}) {
		t.Errorf("kept apart: %q, %v", train.Schema.Classes, err)
	}
	d.Classes = []string{"No", "Yes"}
	if train, _, err = Describe(t.Context(), openBytes(content), d); err != nil {
		t.Fatal(err)
	}
	table, err := Open(t.Context(), openBytes(content), train)
	if err != nil {
		t.Fatal(err)
	}
	records := make([]int, 2)
	for _, label := range table.labels {
		records[label]++
	}
	if !slices.Equal(records, train.Schema.ClassRecords) || records[0] == 0 || records[0] > records[1] {
		t.Errorf("got %d records per class, want %d", records, train.Schema.ClassRecords)
	}
	// Edition 1 does not check for case variants.
	d.Edition, d.Classes = edition.First, nil
	if train, _, err := Describe(t.Context(), openBytes(content), d); err != nil || len(train.Schema.Classes) != 5 {
		t.Errorf("edition 1: %q, %v", train.Schema.Classes, err)
	}
}

// Classes are ordered by value regardless of spelling, and the records of all spellings are counted together.
func TestSpellingsOfAClassAreCountedTogether(t *testing.T) {
	spellings := []string{"10.0", "2", "2.0", "1.00", "10", "1"}
	content := []byte(labelCSV(600, func(i int) string { return spellings[i%len(spellings)] }))
	train, test, err := Describe(t.Context(), openBytes(content), Description{Edition: edition.Newest, Files: []File{{Path: "a.csv"}}, Label: "y", Holdout: 0.5})
	if err != nil {
		t.Fatal(err)
	}
	sum := 0
	for _, records := range train.Schema.ClassRecords {
		sum += records
	}
	if !slices.Equal(train.Schema.Classes, []string{"1", "2", "10"}) || sum != train.Records || test.Records == 0 {
		t.Errorf("classes %q with %d records of %d", train.Schema.Classes, train.Schema.ClassRecords, train.Records)
	}
}

func TestGivenClassesMustBeDifferentValues(t *testing.T) {
	d := Description{Edition: edition.Newest, Files: []File{{Path: "a.csv"}}, Label: "y", Holdout: 0.5, Classes: []string{"0", "1", "true"}}
	if _, _, err := Describe(t.Context(), openBytes([]byte("x,y\n1,1\n2,0\n")), d); err == nil || !strings.Contains(err.Error(), `"1" and "true" are the same value`) {
		t.Errorf("error %v", err)
	}
}

func TestWarmStartAcceptsSuggestedClassesAfterCaseChange(t *testing.T) {
	describe := func(values string, classes []string) model.Schema {
		t.Helper()
		all := strings.Fields(values)
		content := labelCSV(60, func(i int) string { return all[i%len(all)] })
		d := Description{Edition: edition.Newest, Files: []File{{Path: "a.csv"}}, Label: "y", Holdout: 0.2, Classes: classes}
		train, _, err := Describe(t.Context(), openBytes([]byte(content)), d)
		if err != nil {
			t.Fatal(err)
		}
		return train.Schema
	}
	for _, c := range []struct{ before, after, want string }{
		{"no yes", "NO YES", "no yes"},
		{"no yes", "no Yes", "no yes"},
		{"cat dog eel", "CAT dog fox", "cat dog eel fox"},
		{"no yes", "NO YES maybe", ""},
	} {
		previous := describe(c.before, nil)
		_, notes, err := describe(c.after, nil).Continue(previous)
		advice := regexp.MustCompile(`set 'classes: (\[.*?\])`).FindStringSubmatch(fmt.Sprint(notes, err))
		if (advice != nil) != (c.want != "") {
			t.Fatalf("%v: notes %q, error %v", c, notes, err)
		}
		if advice == nil {
			continue
		}
		var classes []string
		if err := json.Unmarshal([]byte(advice[1]), &classes); err != nil {
			t.Fatal(err)
		}
		if next, _, err := describe(c.after, classes).Continue(previous); err != nil || !slices.Equal(next.Classes, strings.Fields(c.want)) {
			t.Errorf("%v: with %s the classes are %q, error %v", c, advice[1], next.Classes, err)
		}
	}
}
