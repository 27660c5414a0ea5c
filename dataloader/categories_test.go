package dataloader

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// flightsCSV returns CSV records in chronological order.
func flightsCSV(records int) string {
	var text strings.Builder
	text.WriteString("date,delay,origin,distance\n")
	for i := range records {
		fmt.Fprintf(&text, "2001-01-%02d %02d:10,%d,%s,%d\n", 1+i/24%31, i%24, i%40, []string{"ORD", "LAX", ""}[i%3], 100*i)
	}
	return text.String()
}

func TestLastRecordsAreHeldOut(t *testing.T) {
	threshold := float32(15)
	train, test, err := Describe(t.Context(), openFile, Description{
		Files: []File{writeFile(t, "a.csv", flightsCSV(200))}, Label: "delay", Threshold: &threshold, HoldOut: "last", Holdout: 0.1,
		Categories: []string{"origin", "hour(date)"}, Normalize: "none",
	})
	if err != nil {
		t.Fatal(err)
	}
	if train.Records != 180 || test.Records != 20 || !slices.Equal(train.Schema.Classes, []string{"< 15", ">= 15"}) {
		t.Errorf("%d and %d records with classes %v", train.Records, test.Records, train.Schema.Classes)
	}
	for first, set := range map[int]Dataset{0: train, 180: test} {
		table, err := Open(t.Context(), openFile, set)
		if err != nil {
			t.Fatal(err)
		}
		b := table.Block(0, table.Records())
		for r := range b.Rows {
			index := first + r
			if b.Features[r] != float32(100*index) || (b.Labels[r] == 1) != (index%40 >= 15) {
				t.Fatalf("record %d has feature %v and label %d", index, b.Features[r], b.Labels[r])
			}
		}
		if !slices.IsSorted(table.Keys()) || len(table.Keys()) < 3+20 {
			t.Errorf("%d keys, sorted: %v", len(table.Keys()), slices.IsSorted(table.Keys()))
		}
	}
}

// A categorical column must not have the name of a served model's numeric input.
func TestCategoryCannotUseReservedInputName(t *testing.T) {
	d := Description{Files: []File{{Path: "a.csv"}}, Label: "y", Holdout: 0.5, HoldOut: "last", Categories: []string{"features"}}
	content := "features,x,y\nred,1,a\nred,2,b\nblue,3,a\nblue,4,b\n"
	if _, _, err := Describe(t.Context(), openBytes([]byte(content)), d); err == nil || !strings.Contains(err.Error(), "rename the column") {
		t.Errorf("two model inputs with the same name: got error %v", err)
	}
	d.Ignore = []string{"x"}
	if _, _, err := Describe(t.Context(), openBytes([]byte(content)), d); err != nil {
		t.Errorf("without numeric features: %v", err)
	}
}

// The key indexes in a table must resolve to the keys that package model computes for the same fields.
func TestCategoryKeysMatchModel(t *testing.T) {
	train, _, err := Describe(t.Context(), openFile, Description{
		Files: []File{writeFile(t, "a.csv", flightsCSV(100))}, Label: "delay", Predict: "class", Ignore: []string{"distance"}, Holdout: 0.1, HoldOut: "last",
		Categories: []string{"origin", "origin * hour(date)"},
	})
	if err != nil {
		t.Fatal(err)
	}
	table, err := Open(t.Context(), openFile, train)
	if err != nil {
		t.Fatal(err)
	}
	categories, err := model.ParseCategories(train.Schema.Categories)
	if err != nil {
		t.Fatal(err)
	}
	reader, err := model.BindCategories(categories, func(name string) (int, error) { return map[string]int{"origin": 0, "date": 1}[name], nil })
	if err != nil {
		t.Fatal(err)
	}
	var b model.Batch
	table.Batch([]int{4, 5}, &b)
	for r, fields := range [][]string{{"LAX", "2001-01-01 04:10"}, {"", "2001-01-01 05:10"}} {
		want, _, err := reader.Read(nil, fields)
		if err != nil {
			t.Fatal(err)
		}
		for i, key := range want {
			if got := table.Keys()[b.Categories[2*r+i]]; got != key {
				t.Errorf("record %v, category %d: key %x, want %x", fields, i, got, key)
			}
		}
	}
}

// Programs store integers as floats if some are missing. These must yield the same keys as the integers in a CSV file.
func TestIntegralFloatsMatchIntegerCategories(t *testing.T) {
	id := func(x float64) *float64 { return &x }
	type row struct {
		User *float64 `parquet:"user"`
		Y    int32    `parquet:"y"`
	}
	file := func(users ...*float64) []byte {
		var content bytes.Buffer
		var rows []row
		for i, user := range users {
			rows = append(rows, row{user, int32(i % 2)})
		}
		if err := parquet.Write(&content, rows); err != nil {
			t.Fatal(err)
		}
		return content.Bytes()
	}
	d := Description{Label: "y", HoldOut: "last", Holdout: 0.2, Categories: []string{"user", "hash(user, 100)"}}
	var want []uint64
	for name, content := range map[string][]byte{
		"a.csv":     []byte("user,y\n7,0\n9007199254740991,1\n,0\n,1\n7,0\n"),
		"a.jsonl":   []byte("{\"user\":7.0,\"y\":0}\n{\"user\":9007199254740991,\"y\":1}\n{\"user\":null,\"y\":0}\n{\"y\":1}\n{\"user\":7,\"y\":0}\n"),
		"a.parquet": file(id(7), id(1<<53-1), nil, id(math.NaN()), id(7)),
	} {
		d.Files = []File{{Path: name}}
		train, _, err := Describe(t.Context(), openBytes(content), d)
		if err != nil {
			t.Fatal(err)
		}
		table, err := Open(t.Context(), openBytes(content), train)
		if err != nil {
			t.Fatal(err)
		}
		if want == nil {
			want = table.Keys()
		}
		if len(want) != 6 || !slices.Equal(table.Keys(), want) {
			t.Errorf("%s: keys %x, want %x", name, table.Keys(), want)
		}
	}
	d.Files = []File{{Path: "a.parquet"}}
	for message, content := range map[string][]byte{
		"row 1 (row group 0): column user: 0.5 is not an integer, so it cannot be a categorical value; bin it": file(id(1), id(0.5), id(2)),
		"row 0 (row group 0): column user: 1e+18 cannot be a categorical value":                                file(id(1e18), id(0.5), id(2)),
	} {
		if _, _, err := Describe(t.Context(), openBytes(content), d); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("error %v, want %q", err, message)
		}
	}
}

// Fractional values, such as half-star ratings, yield the same keys in every format.
func TestFractionalCategoriesMatchAcrossFormats(t *testing.T) {
	type record struct {
		Stars float32 `parquet:"stars"`
		Y     int64   `parquet:"y"`
	}
	var content bytes.Buffer
	w := parquet.NewGenericWriter[record](&content)
	if _, err := w.Write([]record{{0.5, 0}, {4.1, 1}, {3, 0}, {0.5, 1}}); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	var want []uint64
	for _, file := range []struct{ name, content string }{
		{"a.csv", "stars,y\n0.5,0\n4.10,1\n3.0,0\n.5,1\n"},
		{"a.jsonl", "{\"stars\":0.5,\"y\":0}\n{\"stars\":4.1,\"y\":1}\n{\"stars\":3,\"y\":0}\n{\"stars\":0.50,\"y\":1}\n"},
		{"a.parquet", content.String()},
	} {
		d := Description{Edition: edition.Newest, Files: []File{{Path: file.name}}, Label: "y", HoldOut: "last", Holdout: 0.25, Categories: []string{"stars"}}
		train, _, err := Describe(t.Context(), openBytes([]byte(file.content)), d)
		if err != nil {
			t.Fatal(err)
		}
		table, err := Open(t.Context(), openBytes([]byte(file.content)), train)
		if err != nil {
			t.Fatal(err)
		}
		if want == nil {
			want = table.Keys()
		}
		if len(want) != 3 || !slices.Equal(table.Keys(), want) {
			t.Errorf("%s: keys %x, want %x", file.name, table.Keys(), want)
		}
	}
}

func TestPlanInOrderKeepsFileOrder(t *testing.T) {
	p := Plan{Records: 10, Replicas: 2, Batch: 3, Epochs: 2, InOrder: true}
	var got []int
	for step := range p.Steps() {
		for replica := range p.Replicas {
			got = append(got, p.Draw(nil, step, replica)...)
		}
	}
	if want := "[0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9]"; fmt.Sprint(got) != want {
		t.Errorf("records %v, want %s", got, want)
	}
}

// BenchmarkBatch gathers shuffled records from a table that is larger than the CPU caches.
func BenchmarkBatch(b *testing.B) {
	const records, batch = 2_000_000, 4096
	for _, width := range []int{0, 64} {
		b.Run(fmt.Sprintf("features=%d", width), func(b *testing.B) {
			numRecords := records / max(width/4, 1)
			t := &Table{
				records: numRecords, width: width, features: make([]float32, numRecords*width), labels: make([]int32, numRecords),
				numCategories: 7, categories: make([]uint32, 7*numRecords),
			}
			for i := range t.categories { // Write every page, so that it is backed by real memory.
				t.categories[i] = uint32(i)
			}
			for i := range t.features {
				t.features[i] = float32(i)
			}
			p := Plan{Records: numRecords, Replicas: 1, Batch: batch, Epochs: 1 << 20}
			var indexes []int
			var batch model.Batch
			for step := uint64(0); b.Loop(); step++ {
				indexes = p.Draw(indexes, step, 0)
				t.Batch(indexes, &batch)
			}
		})
	}
}

// BenchmarkOpen builds a table with six categories, some of which parse times.
func BenchmarkOpen(b *testing.B) {
	const records = 50_000
	train, _, err := Describe(b.Context(), openFile, Description{
		Files: []File{writeFile(b, "a.csv", flightsCSV(records))}, Label: "delay", HoldOut: "last", Holdout: 0.1, Predict: "number",
		Categories: []string{"origin", "hour(date)", "weekday(date)", "month(date)", "origin * hour(date)", "bin(distance, 500)"},
	})
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := Open(b.Context(), openFile, train); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(records*float64(b.N)/b.Elapsed().Seconds(), "records/s")
}
