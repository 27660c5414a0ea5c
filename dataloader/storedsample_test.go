package dataloader

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

// D27: stored samples give the options and notes of the files, unless a file had other text when it was sampled.
func TestStoredSamples(t *testing.T) {
	for _, isChanged := range []bool{false, true} {
		files, store := new(memoryFiles), newMemoryBlocks()
		listed := []File{
			files.add("1.csv", []byte("Sales\n\nlabel;price\n"+strings.Repeat("0;1.200\n1;7\n", 20))),
			files.add("2.csv", []byte("label;price\n"+strings.Repeat("0;1,5\n1;2,5\n", 20))),
		}
		prepare := func(open Opener, cache *BlockCache) ([]File, string) {
			prepared, notes, err := Preparation{Blocks: cache}.Prepare(t.Context(), open, listed)
			if err != nil {
				t.Fatal(err)
			}
			text, _ := json.Marshal([]any{prepared, notes})
			return prepared, string(text)
		}
		_, want := prepare(files.open, nil)
		original, open := files.contents["2.csv"], Opener(refuseFiles)
		if isChanged {
			files.contents["2.csv"], open = []byte(strings.ReplaceAll(string(original), ",", ".")), files.open
		}
		cache := &BlockCache{Store: store}
		prepared, _ := prepare(files.open, cache)
		files.contents["2.csv"] = original
		d := Description{Edition: edition.Newest, Files: prepared, Label: "label", Categories: []string{"price"}, Holdout: 0.2}
		divideToJSON(t, files.open, d, cache)
		if _, got := prepare(open, &BlockCache{Store: store}); got != want || !strings.Contains(got, "is read as the header") {
			t.Errorf("changed: %t: got %s, want %s", isChanged, got, want)
		}
	}
}
