package dataloader

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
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
	err := ReadRecordsWithNotes(t.Context(), openFile, file.Path, []string{"area"}, nil, false, func(note string) { notes = append(notes, note) },
		func(fields []string, _ func(int, error) error) error { got = append(got, fields...); return nil })
	if err != nil || !slices.Equal(got, []string{"44.8"}) || len(notes) != 2 || strings.Contains(notes[1], "set read") {
		t.Errorf("got %q with notes %q, error %v", got, notes, err)
	}
}

func TestInspectReportsARowOfTotals(t *testing.T) {
	for content, want := range map[string]int{"a,1\nb,2\nTotal:,3\n,\n": 1, "Total,1\na,2\nTotal,3\n": 0, "Total,1\na,2\n": 0} {
		p, err := Inspect(t.Context(), openFile, []string{writeFile(t, "a.csv", "name,x\n"+content).Path}, 0)
		if err != nil || len(p.Notes) != want {
			t.Errorf("%q: got %+v, error %v", content, p, err)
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
		err := ReadRecordsWithNotes(t.Context(), openFile, writeFile(t, name, content).Path, []string{"note", "x"}, []string{"note"}, false,
			func(note string) { notes += note },
			func(fields []string, _ func(int, error) error) error { got = append(got, fields...); return nil })
		if err != nil || !slices.Equal(got, []string{want, "1000.5"}) || strings.Contains(notes, "note") {
			t.Errorf("%s: got %q with notes %q, error %v", name, got, notes, err)
		}
	}
}
