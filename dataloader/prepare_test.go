package dataloader

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

// FuzzInspect checks that Inspect does not panic on any content.
func FuzzInspect(f *testing.F) {
	names := []string{"a.csv", "a.json", "a.zip", "a.xlsx"}
	f.Add(uint8(0), "sep=;\nTitle\n\na;b\n1.234,5;\"x\"\r")
	f.Add(uint8(1), `[{"a": "}", "b": [1, {"c": 2}]}, {}]`)
	f.Add(uint8(1), `[{}]`)
	f.Add(uint8(2), "PK\x05\x06"+strings.Repeat("\x00", 18))
	f.Add(uint8(3), "PK\x05\x06"+strings.Repeat("\x00", 18))
	f.Fuzz(func(t *testing.T, kind uint8, content string) {
		open := func(context.Context, string) (Input, error) {
			return memoryInput{bytes.NewReader([]byte(content))}, nil
		}
		_, _ = Inspect(t.Context(), open, []string{names[int(kind)%len(names)]}, 0) // Most content is rejected.
	})
}

func TestReadRecordsInfersInOnePass(t *testing.T) {
	var got, notes []string
	file := writeFile(t, "a.csv", "Rents\n\ncity;area\nBonn;44,8\n")
	err := ReadRecords(t.Context(), openFile, file.Path, []string{"area"}, nil, nil, false, func(note string) { notes = append(notes, note) },
		func(fields []string, _ func(int, error) error) error { got = append(got, fields...); return nil })
	if err != nil || !slices.Equal(got, []string{"44.8"}) || len(notes) != 2 || strings.Contains(notes[1], "set read") {
		t.Errorf("got %q with notes %q, error %v", got, notes, err)
	}
}

func TestARowOfTotalsIsNoRecord(t *testing.T) {
	long := strings.Repeat("a,1\n", sampleBytes)
	for _, c := range []struct {
		name, rows string
		records    int
		note       string
	}{
		{"a.csv", "a,1\nb,2\nTotal:,3\n,\n", 2, "line 4 holds the totals"},
		{"a.csv", "a,1.004\r\nb,20\r\n\"SUM\",21", 2, "line 4 holds the totals"},
		{"a.csv.gz", "a,1\nb,2\nTotal,3\n", 2, "line 4 holds the totals"},
		{"a.csv", long + fmt.Sprintln("Total,", sampleBytes), sampleBytes, "holds the totals"},
		{"a.csv", "a,1\nb,2\nTotal,7\n", 3, "looks like a total"}, // Total is also a chain of gas stations.
		{"a.csv", "a,1\nb,2\nTotal,3\nname,x\nc,4\nTotal,4\nGrand total,7\n", 3, "3 lines, starting with line 4"},
		{"a.csv", "all,5\nb,2\nTotal,7\n", 2, "line 4 holds the totals"},
		{"a.csv", "Total,1\na,2\nTotal,3\n", 3, ""},
		{"a.csv", "a,1\nb,2\nTotal,3\nc,4\n", 4, ""},
		{"a.csv", "a,1\nb,2\nc,3\n", 3, ""},
	} {
		file := writeFile(t, c.name, "name,x\n"+c.rows)
		p, err := Inspect(t.Context(), openFile, []string{file.Path}, 0)
		if err != nil {
			t.Fatal(err)
		}
		if notes := strings.Join(p.Notes, "\n"); p.Records != c.records || !strings.Contains(notes, c.note) || (notes == "") != (c.note == "") {
			t.Errorf("%.40q: got %d records and the notes %q", c.rows, p.Records, notes)
		}
	}
}

func TestSplitLeavesOutARowOfTotals(t *testing.T) {
	useSmallBlocks(t)
	const records = 500
	file := writeFile(t, "a.csv", "shop,visits,sales\n"+strings.Repeat("a,1,2\nb,3,4\n", records/2)+"Total,1000,1500\n")
	for e, want := range map[edition.Edition]int{edition.Newest: records, edition.CheckedLines - 1: records + 1} {
		files, _, err := Preparation{Edition: e}.Prepare(t.Context(), openFile, []File{file})
		if err != nil {
			t.Fatal(err)
		}
		d := Description{Edition: edition.Newest, Files: files, Label: "sales", Predict: "number", Categories: []string{"shop"}, Holdout: 0.2}
		if d, err = d.Identified(t.Context(), openFile); err != nil {
			t.Fatal(err)
		}
		for _, cache := range []*BlockCache{nil, {Store: newMemoryBlocks(), Threads: 2}} {
			parts, _ := divideToJSON(t, openFile, d, cache)
			if got := parts.Train.Records + parts.Test.Records; got != want {
				t.Errorf("got %d records, want %d", got, want)
			}
			if err := parts.Test.Source().Read(t.Context(), openFile, []string{"shop"}, func([]string, *Place) error { return nil }); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestPrepareKeepsIDXLabelDigest(t *testing.T) {
	files, _, err := Preparation{}.Prepare(t.Context(), openFile, []File{{Path: "a-images-idx3-ubyte"}, {Path: "a-labels-idx1-ubyte", SHA256: "aa"}})
	if err != nil {
		t.Fatal(err)
	}
	if s, err := NewSource(files, nil, nil); err != nil || s.Files[0].Labels.SHA256 != "aa" {
		t.Errorf("got %+v, error %v", s.Files, err)
	}
}

func TestReadRecordsKeepsVerbatimColumns(t *testing.T) {
	for name, content := range map[string]string{
		"points.csv": "note,x\n\"1,234.50\",\"1,000.5\"\n",
		"commas.csv": "note;x\n1,5;1000,5\n",
		"a.jsonl":    `{"note": " 1,5 ", "x": " 1000.5"}`,
	} {
		want := map[string]string{"points.csv": "1,234.50", "commas.csv": "1,5", "a.jsonl": " 1,5 "}[name]
		var got []string
		var notes string
		err := ReadRecords(t.Context(), openFile, writeFile(t, name, content).Path, []string{"note", "x"}, []string{"note"}, nil, false,
			func(note string) { notes += note },
			func(fields []string, _ func(int, error) error) error { got = append(got, fields...); return nil })
		if err != nil || !slices.Equal(got, []string{want, "1000.5"}) || strings.Contains(notes, "note") {
			t.Errorf("%s: got %q with notes %q, error %v", name, got, notes, err)
		}
	}
}
