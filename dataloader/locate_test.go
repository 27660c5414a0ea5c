package dataloader

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// Each record's label is its line, so the table shows where a record must be found.
func TestLocateFollowsTheSplit(t *testing.T) {
	dir := t.TempDir()
	var files []File
	for _, part := range []int{1, 2} {
		text := "note,x,y\n"
		for i := range 60 {
			text += strings.Repeat("\n", i%7/6)
			note, x := map[bool]string{true: "\"two\nlines\"", false: "one"}[i%5 == 0], map[bool]string{true: "invalid", false: "1"}[i == 9]
			text += fmt.Sprintf("%s,%s,%d\n", note, x, 1000*part+strings.Count(text, "\n")+1)
		}
		path := filepath.Join(dir, fmt.Sprint(part), "part.csv")
		if err := errors.Join(os.Mkdir(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
		files = append(files, File{Path: path})
	}
	train, _, err := Describe(t.Context(), openFile, Description{
		Edition: edition.Newest, Files: files, Label: "y", Predict: "number", Ignore: []string{"note"}, Holdout: 0.3, Seed: 5, BadRecords: 2, Normalize: "none",
	})
	if err != nil {
		t.Fatal(err)
	}
	table, err := Open(t.Context(), openFile, train)
	if err != nil {
		t.Fatal(err)
	}
	for record := range train.Records {
		var b model.Batch
		table.Batch([]int{record}, &b)
		want := Location{File: fmt.Sprintf("%d/part.csv", int(b.Targets[0])/1000), Line: int64(b.Targets[0]) % 1000}
		if found, err := Locate(t.Context(), openFile, train, []int{record}); err != nil || found[record] != want {
			t.Errorf("record %d: got %v, %v; want %v", record, found, err, want)
		}
	}
	if err := os.WriteFile(files[0].Path, []byte("note,x,y\none,1,1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Locate(t.Context(), openFile, train, []int{0}); err == nil {
		t.Error("a record was located in a file that has changed")
	}
}

func TestLocateInEveryFormat(t *testing.T) {
	for name, want := range map[string]Location{
		"types.csv": {Line: 4}, "types.jsonl": {Line: 3},
		"types.parquet": {Line: 3, IsRow: true}, "types.npz": {Line: 3, IsRow: true}, "types.tfrecord.gz": {Line: 3, IsRow: true},
	} {
		want.File = name
		if found, err := Locate(t.Context(), openFile, Dataset{Files: []File{{Path: "testdata/" + name}}}, []int{2}); err != nil || found[2] != want {
			t.Errorf("got %v, %v; want %v", found, err, want)
		}
	}
}
