package imported

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestPretrainedModelIsFoundInAnOutput(t *testing.T) {
	for dirs, want := range map[string]string{
		". other":                ". [config.json model.safetensors vocab.txt] <nil>",
		"final out/checkpoint-5": "final [config.json model.safetensors vocab.txt] <nil>",
		"out/checkpoint-5":       "only checkpoints",
		"base final":             "specify the path base or final",
	} {
		root, files := t.TempDir(), make(fstest.MapFS)
		for dir := range strings.FieldsSeq(dirs) {
			for name := range strings.FieldsSeq("config.json model.safetensors vocab.txt pytorch_model.bin training_args.bin code.py data.json") {
				files[filepath.Join(dir, name)] = new(fstest.MapFile)
			}
		}
		if err := os.CopyFS(root, files); err != nil {
			t.Fatal(err)
		}
		paths, dir, err := pretrainedFiles(root)
		if got := fmt.Sprintln(dir, slices.Sorted(maps.Keys(paths)), err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s", dirs, got)
		}
	}
}

func TestPathStaysWithinItsOutput(t *testing.T) {
	root, outside := t.TempDir(), t.TempDir()
	if err := os.Symlink(outside, filepath.Join(root, "link")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"..", "link", outside, "missing"} {
		if path, err := Within(root, name); err == nil {
			t.Errorf("%s leads to %s", name, path)
		}
	}
}
