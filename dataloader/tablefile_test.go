package dataloader

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// filmsCSV returns CSV text with every kind of column that a dataset supports.
func filmsCSV(records int, random *rand.Rand) string {
	var text strings.Builder
	text.WriteString("genres,year,length,country,stars\n")
	genres := []string{"comedy", "drama", "crime", "war"}
	for range records {
		random.Shuffle(len(genres), func(i, j int) { genres[i], genres[j] = genres[j], genres[i] })
		fmt.Fprintf(&text, "%s,%d,%g,%d,%d\n", strings.Join(genres[:random.IntN(4)], "|"),
			1900+random.IntN(100), random.NormFloat64(), random.IntN(3000), random.IntN(5))
	}
	return text.String()
}

// writeTable returns the content of a dataset's table file.
func writeTable(t testing.TB, d Dataset) []byte {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "table"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := Write(t.Context(), openFile, d, file); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(file.Name())
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// A mapped table returns the same results as the same table in memory.
func TestMappedTableMatchesInMemoryTable(t *testing.T) {
	const records = 20_000 // enough to flush the buffers of some columns
	random := rand.New(rand.NewPCG(1, 2))
	file := writeFile(t, "films.csv", filmsCSV(records, random))
	ignored := []string{"genres", "country"}
	for name, d := range map[string]Description{
		"numbers":       {Label: "stars", Ignore: ignored},
		"numeric label": {Label: "length", Predict: "number", Ignore: ignored},
		"categories":    {Label: "stars", Categories: []string{"country", "year", "country * year"}, Ignore: []string{"genres", "length"}},
		"lists":         {Label: "stars", Categories: []string{"country", "each(genres) * year"}},
		"last records":  {Label: "stars", Categories: []string{"each(genres)", "country"}, HoldOut: "last"},
	} {
		t.Run(name, func(t *testing.T) {
			d.Files, d.Holdout = []File{file}, 0.3
			train, test, err := Describe(t.Context(), openFile, d)
			if err != nil {
				t.Fatal(err)
			}
			for _, set := range []Dataset{train, test} {
				inMemory, err := Open(t.Context(), openFile, set)
				if err != nil {
					t.Fatal(err)
				}
				content := writeTable(t, set)
				inFile, err := Map(content)
				if err := errors.Join(err, Verify(content)); err != nil {
					t.Fatal(err)
				}
				compareTables(t, inMemory, inFile, random)
			}
		})
	}
}

// compareTables compares random batches and blocks of two tables.
func compareTables(t *testing.T, a, b *Table, random *rand.Rand) {
	t.Helper()
	if a.Records() != b.Records() || a.NumCategories() != b.NumCategories() || !slices.Equal(a.Keys(), b.Keys()) {
		t.Fatalf("%d and %d records, %d and %d keys", a.Records(), b.Records(), len(a.Keys()), len(b.Keys()))
	}
	var copiedA, copiedB model.Batch
	for range 50 {
		first := random.IntN(a.Records())
		end := first + random.IntN(a.Records()-first)
		indexes := make([]int, random.IntN(100))
		for i := range indexes {
			indexes[i] = random.IntN(a.Records())
		}
		a.Batch(indexes, &copiedA)
		b.Batch(indexes, &copiedB)
		if !reflect.DeepEqual(copiedA, copiedB) {
			t.Fatalf("records %v differ", indexes)
		}
		if blockA, blockB := a.Block(first, end), b.Block(first, end); !reflect.DeepEqual(blockA, blockB) {
			t.Fatalf("records %d to %d differ", first, end)
		}
		checkBags(t, a, indexes, copiedA)
	}
}

// checkBags compares the list categories of a copied batch with the table's records.
func checkBags(t *testing.T, table *Table, records []int, b model.Batch) {
	t.Helper()
	if b.Bags == nil {
		return
	}
	categories := table.NumCategories()
	for i, r := range records {
		record := table.Block(r, r+1)
		for c := range categories {
			want := record.Categories[record.Bags[c]-record.Bags[0] : record.Bags[c+1]-record.Bags[0]]
			if got := b.Categories[b.Bags[i*categories+c]:b.Bags[i*categories+c+1]]; !reflect.DeepEqual(got, want) {
				t.Fatalf("record %d has %v in category %d, want %v", r, got, c, want)
			}
		}
	}
}

func TestNameDependsOnContent(t *testing.T) {
	d := Description{Files: []File{writeFile(t, "a.csv", tableCSV(100))}, Label: "y", Ignore: []string{"note"}, Holdout: 0.5}
	train, test, err := Describe(t.Context(), openFile, d)
	if err != nil {
		t.Fatal(err)
	}
	second, _, err := Describe(t.Context(), openFile, d)
	if err != nil {
		t.Fatal(err)
	}
	other := train
	other.Files = []File{{Path: train.Files[0].Path, SHA256: strings.Repeat("0", 64)}}
	unknown := train
	unknown.Files = []File{{Path: train.Files[0].Path}}
	if train.Name() == "" || train.Name() != second.Name() || train.Name() == test.Name() || train.Name() == other.Name() || unknown.Name() != "" {
		t.Errorf("names %q, %q, %q and %q", train.Name(), test.Name(), other.Name(), unknown.Name())
	}
}

func TestVerifyDetectsCorruption(t *testing.T) {
	valid := listsTable(t)
	h, err := readTableHeader(valid)
	if err != nil {
		t.Fatal(err)
	}
	offsets, sizes := h.sections()
	for i, size := range sizes[:inlineKeysSection] { // The later sections of this table are empty.
		corrupt := bytes.Clone(valid)
		corrupt[offsets[i]+size-1] ^= 1
		if Verify(corrupt) == nil {
			t.Errorf("corruption in section %d was not detected", i)
		}
	}
}

func listsTable(t testing.TB) []byte {
	d := Description{Files: []File{writeFile(t, "a.csv", filmsCSV(20, rand.New(rand.NewPCG(3, 4))))}, Label: "stars", Categories: []string{"each(genres)"}, Holdout: 0.5}
	d.Edition, d.Weight, d.Group, d.GroupSplit = edition.Newest, "stars + 1", "country", "none"
	train, _, err := Describe(t.Context(), openFile, d)
	if err != nil {
		t.Fatal(err)
	}
	return writeTable(t, train)
}

// FuzzTableFile checks that any content that passes Verify can be read.
func FuzzTableFile(f *testing.F) {
	whole := listsTable(f)
	f.Add(whole)
	f.Add(whole[:len(whole)-1])
	f.Add(whole[:50])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, content []byte) {
		table, err := Map(content)
		if Verify(content) != nil {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		var b model.Batch
		for r := range table.Records() {
			table.Batch([]int{r}, &b)
		}
	})
}
