package dataloader

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/model"
)

// testdata/lists.parquet was written by pyarrow 12.0.1, which splits lists across pages. It has three row groups, zstd,
// and dictionaries for strings and dates. lists.jsonl contains the same records, including null lists, empty lists and
// null elements.
func TestParquetListsMatchTextFormats(t *testing.T) {
	columns, rows := firstStrings(t, "testdata/lists.jsonl", 100)
	var text bytes.Buffer
	w := csv.NewWriter(&text)
	w.WriteAll(append([][]string{columns}, rows...)) // to memory: cannot fail
	table := writeFile(t, "lists.csv", text.String()).Path
	for name, d := range map[string]Description{
		"each value":        {Categories: []string{"each(tags)", "each(ids)", "each(days)", "each(prices)"}},
		"crosses":           {Categories: []string{"each(tags) * label", "bin(x, 4) * each(ids)"}, Label: "prices", Ignore: []string{"days"}, BadRecords: 30},
		"as a whole":        {Categories: []string{"tags", "ids"}, Ignore: []string{"prices", "days"}},
		"other separators":  {Categories: []string{"each(tags)", `each(tags, "r")`, "ids", `each(ids, "|7|")`}, Ignore: []string{"prices", "days"}},
		"functions":         {Categories: []string{"hash(each(tags), 3)", "each(tags)", "vocabulary(each(ids), 1, 7)"}, Ignore: []string{"prices", "days"}},
		"beside one column": {Categories: []string{"each(days)", "vocabulary(x, 0.25, 3)", "tags"}, Ignore: []string{"prices", "ids"}},
	} {
		t.Run(name, func(t *testing.T) {
			if d.Label == "" {
				d.Label = "label"
			}
			d.Holdout, d.Seed = 0.3, 5
			var want loadedData
			for _, path := range []string{table, "testdata/lists.jsonl", "testdata/lists.parquet"} {
				d.Files = []File{{Path: path}}
				got := load(t, d)
				if path == table {
					want = got
				}
				if !reflect.DeepEqual(got, want) {
					t.Errorf("%s: %+v\n%+v\ndiffers from\n%+v\n%+v", path, got.schema, got.sets[0], want.schema, want.sets[0])
				}
			}
		})
	}
	if _, got := firstStrings(t, "testdata/lists.parquet", 100); len(got) != 60 || !reflect.DeepEqual(got, rows) {
		t.Errorf("strings differ:\n%q\n%q", got, rows)
	}
}

// listGroup is a group with the LIST annotation, regardless of its structure.
type listGroup struct{ parquet.Group }

func (listGroup) Type() parquet.Type { return parquet.List(parquet.String()).Type() }

// listFile returns a Parquet file with the columns label and tags, in pages of a few hundred bytes and row groups of
// 400 rows. The label is the row index.
func listFile(t testing.TB, tags parquet.Node, lists [][]string, options ...parquet.WriterOption) []byte {
	t.Helper()
	schema := parquet.NewSchema("lists", parquet.Group{"tags": tags, "label": parquet.Leaf(parquet.DoubleType)})
	leaf, _ := schema.Lookup(schema.Columns()[1]...)
	isOptional := leaf.Node.Optional()
	var content bytes.Buffer
	w := parquet.NewWriter(&content, append([]parquet.WriterOption{schema, parquet.PageBufferSize(300), parquet.MaxRowsPerRowGroup(400)}, options...)...)
	for i, list := range lists {
		row := parquet.Row{parquet.DoubleValue(float64(i)).Level(0, 0, 0)}
		for j, text := range list {
			row = append(row, parquet.ByteArrayValue([]byte(text)).Level(min(j, 1), leaf.MaxDefinitionLevel, 1))
		}
		if len(list) == 0 {
			emptyLevel := leaf.MaxDefinitionLevel - 1
			if isOptional {
				emptyLevel--
			}
			row = append(row, parquet.NullValue().Level(0, emptyLevel, 1))
		}
		if _, err := w.WriteRows([]parquet.Row{row}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return content.Bytes()
}

// randomLists returns deterministic lists of 0 to 4 strings, with an occasional long one.
func randomLists(records int) [][]string {
	lists := make([][]string, records)
	for i := range lists {
		for j := range i % 5 * (1 + i%97/96*200) {
			lists[i] = append(lists[i], fmt.Sprint("tag", (i*i+j)%(7+i%300)))
		}
	}
	return lists
}

func TestParquetListSchemas(t *testing.T) {
	lists := randomLists(1000)
	text := "tags,label\n"
	for i, list := range lists {
		text += fmt.Sprintf("%s,%d\n", strings.Join(list, "|"), i)
	}
	d := Description{Label: "label", Predict: "number", Holdout: 0.3}
	for _, categories := range [][]string{{"each(tags)"}, {"tags"}} {
		d.Categories, d.Files = categories, []File{writeFile(t, "lists.csv", text)}
		want := load(t, d)
		words := parquet.String()
		for name, tags := range map[string]parquet.Node{
			"three levels":             parquet.Optional(parquet.List(parquet.Optional(words))),
			"without missing values":   parquet.List(words),
			"with a dictionary":        parquet.Optional(parquet.List(parquet.Encoded(words, &parquet.RLEDictionary))),
			"names of Hive":            parquet.Optional(listGroup{parquet.Group{"bag": parquet.Repeated(parquet.Group{"array_element": parquet.Optional(words)})}}),
			"two levels":               parquet.Optional(listGroup{parquet.Group{"array": parquet.Repeated(words)}}),
			"a field that is repeated": parquet.Repeated(words),
		} {
			for _, version := range []int{1, 2} {
				path := filepath.Join(t.TempDir(), "lists.parquet")
				if err := os.WriteFile(path, listFile(t, tags, lists, parquet.DataPageVersion(version)), 0o600); err != nil {
					t.Fatal(err)
				}
				d.Files = []File{{Path: path}}
				if got := load(t, d); !reflect.DeepEqual(got, want) {
					t.Errorf("%s, pages of version %d, %q: the records differ", name, version, categories)
				}
			}
		}
	}
}

func TestUnsupportedNestedTypesAreRejected(t *testing.T) {
	text, number := parquet.String(), parquet.Leaf(parquet.Int64Type)
	structure := parquet.Group{"a": text, "b": text}
	const unsupported = ", but only scalars and lists of scalars are supported here; leave the column out"
	for _, c := range []struct {
		column     parquet.Node
		categories []string
		message    string
	}{
		{parquet.List(number), nil, "expected a number, got a list; add the column to 'ignore', or add each(COLUMN) to 'categories'"},
		{parquet.Repeated(number), nil, "expected a number, got a list"},
		{structure, []string{"each(tags)"}, "contains structs" + unsupported},
		{parquet.Group{"a": parquet.Repeated(text)}, []string{"tags"}, "contains structs"},
		{parquet.Map(text, text), []string{"each(tags)"}, "contains maps" + unsupported},
		{parquet.Map(text, text), nil, "contains maps" + unsupported},
		{parquet.List(parquet.List(text)), []string{"each(tags)"}, "contains lists of lists or structs" + unsupported},
		{parquet.List(structure), []string{"each(tags)"}, "contains lists of lists or structs"},
		{parquet.Repeated(structure), []string{"each(tags)"}, "contains structs"},
		{listGroup{parquet.Group{"array": parquet.Repeated(parquet.Group{"a": text})}}, []string{"each(tags)"}, "contains lists of lists or structs"},
		{listGroup{structure}, []string{"each(tags)"}, "contains lists with an unknown layout"},
	} {
		var content bytes.Buffer
		w := parquet.NewWriter(&content, parquet.NewSchema("", parquet.Group{"tags": c.column, "x": number}))
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		d := Description{Files: []File{{Path: "a.parquet"}}, Label: "x", Categories: c.categories, Holdout: 0.5}
		_, _, err := Describe(t.Context(), openBytes(content.Bytes()), d)
		if err == nil || !strings.HasPrefix(err.Error(), "a.parquet: column tags: "+c.message) {
			t.Errorf("%v\nerror %v, want %q", c.column, err, c.message)
		}
	}
}

// An oversized list invalidates only its record, as in the other formats.
func TestListsAreBounded(t *testing.T) {
	repeat := func(values int, text string) []string { return slices.Repeat([]string{text}, values) }
	lists := [][]string{
		repeat(1100, strings.Repeat("a", 1000)), repeat(model.MaxListValues, "b"), repeat(model.MaxListValues+1, "c"), {strings.Repeat("d|", model.MaxListValues+1)}, {"e"}, {"f"},
	}
	for _, c := range []struct {
		category string
		numBad   int
		message  string
	}{
		{"each(tags)", 2, "a.parquet, row 2 (row group 0): column tags: the list has more than 10000 values"},
		{"tags", 1, "a.parquet, row 0 (row group 0): column tags: the list is larger than 1 MiB"},
		{`each(tags, ";")`, 1, "a.parquet, row 0 (row group 0): column tags: the list is larger than 1 MiB"},
	} {
		content := listFile(t, parquet.List(parquet.Encoded(parquet.String(), &parquet.RLEDictionary)), lists)
		d := Description{Files: []File{{Path: "a.parquet"}}, Label: "label", Predict: "number", Categories: []string{c.category}, Holdout: 0.2, HoldOut: "last"}
		_, _, err := Describe(t.Context(), openBytes(content), d)
		if err == nil || err.Error() != c.message {
			t.Errorf("error %v, want %s", err, c.message)
		}
		d.BadRecords = c.numBad
		train, test, err := Describe(t.Context(), openBytes(content), d)
		if err != nil || train.Records+test.Records != len(lists)-c.numBad {
			t.Errorf("%d and %d records, error %v", train.Records, test.Records, err)
		}
	}
}
