package operator

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/dataloader/source"
)

// A dataset that exceeds a task's memory is mapped from the disk cache, where the next process finds it.
func TestDataLargerThanMemory(t *testing.T) {
	var text strings.Builder
	text.WriteString("a,b,y\n")
	const records = 400_000
	for i := range records {
		fmt.Fprintf(&text, "%d,%d,%d\n", i%100, i%77, i%2)
	}
	path := filepath.Join(t.TempDir(), "a.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	data, _, err := dataloader.Describe(t.Context(), source.Open, dataloader.Description{
		Files: []dataloader.File{{Path: path}}, Label: "y", Holdout: 0.01, HoldOut: "last",
	})
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "tables")
	step := Step{Logger: slog.New(slog.DiscardHandler), Spec: &weirv1.TaskSpec{Resources: &weirv1.Resources{MemoryBytes: 1 << 20}}}
	for _, c := range []struct {
		name, message string
		cache         *cache.Folder
	}{
		{"no cache", "need 5MiB of memory, but the task's limit is 1MiB", nil},
		{"cache too small", "only because of an error in the dataset cache: a dataset of 4 MiB does not fit", &cache.Folder{Path: dir, MaxBytes: 1 << 20, Logger: step.Logger}},
		{"a cache", "", &cache.Folder{Path: dir, Logger: step.Logger}},
		{"a cache hit", "", &cache.Folder{Path: dir, Logger: step.Logger}},
	} {
		step.Cache = c.cache
		table, release, err := OpenTable(t.Context(), step, data)
		if c.message != "" {
			if err == nil || !strings.Contains(err.Error(), c.message) || IsPermanent(err) != (c.cache == nil) {
				t.Errorf("%s: %v", c.name, err)
			}
			continue
		}
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if table.Records() != data.Records {
			t.Errorf("%s: %d records, want %d", c.name, table.Records(), data.Records)
		}
		release()
		_ = os.Remove(path) // Later cases must not need the file.
	}
}
