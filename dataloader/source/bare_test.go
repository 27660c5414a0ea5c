package source_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
)

func TestParquetIsRecognizedWithoutAnExtension(t *testing.T) {
	one, two := parquetOf(t, "x", "1"), parquetOf(t, "x", "2")
	for _, c := range []struct {
		title, name string
		files       tree
		want        string
	}{
		{"directory", "", tree{"000000_0": one, "000001_0": two, "_SUCCESS": "", "LICENSE": "text"}, "x\n1\n2"},
		{"partitions", "", tree{"k=a/0": one, "k=b/0": two, "k=a_$folder$": ""}, "x|k\n1|a\n2|b"},
		{"two writers", "", tree{"0": one, "part-1.parquet": two}, "x\n1\n2"},
		{"beside notes", "", tree{"0": one, "manifest.json": "{}"}, "x\n1"},
		{"file", "0", tree{"0": one, "1": two}, "x\n1"},
		{"glob", "*", tree{"0": one, "1": two}, "x\n1\n2"},
	} {
		name := filepath.Join(writeTree(t, c.files), c.name)
		for _, files := range []*source.Files{source.New(nil, nil), submit(t, name)} {
			if got, err := read(t, files, name, dataloader.ReadOptions{}); err != nil || got.String() != c.want {
				t.Errorf("%s: got %q, %v; want %q", c.title, got, err, c.want)
			}
			if records, err := files.Records(t.Context(), name, "label"); err != nil || len(records.Files) > 0 {
				t.Errorf("%s: it is taken for %d files with one record each: %v", c.title, len(records.Files), err)
			}
		}
	}

	texts := writeTree(t, tree{"spam/1": "buy", "ham/2": "hello"})
	if records, err := source.New(nil, nil).Records(t.Context(), texts, "label"); err != nil || len(records.Files) != 2 {
		t.Errorf("a directory of documents has %d records: %v", len(records.Files), err)
	}
	if _, err := read(t, source.New(nil, nil), filepath.Join(texts, "spam", "1"), dataloader.ReadOptions{}); err == nil ||
		!strings.Contains(err.Error(), "unknown file format") {
		t.Errorf("another file without an extension: %v", err)
	}
}
