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
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

// Both steps would otherwise read billions of values before they fail.
func TestStepsRefuseLargeDataAtTheirStart(t *testing.T) {
	const records, days = 2_000_000, 3000
	dir, content := t.TempDir(), "ids,y\n"+strings.Repeat("a|b,0\nc|d,1\n", records/2)
	original := filepath.Join(t.TempDir(), "day.csv")
	if err := os.WriteFile(original, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	var files []dataloader.File
	for day := range days {
		files = append(files, dataloader.File{Path: filepath.Join(dir, fmt.Sprint(day, ".csv")), Bytes: int64(len(content))})
		if err := os.Link(original, files[day].Path); err != nil {
			t.Fatal(err)
		}
	}
	step := Step{Logger: slog.New(slog.DiscardHandler), Spec: &weirv1.TaskSpec{Edition: uint32(edition.Newest), Resources: &weirv1.Resources{MemoryBytes: 1}}}
	config := workflow.SplitConfig{Data: dir, Label: "y", Categories: []string{"each(ids)"}, Holdout: 0.2, Stratify: true}
	config.Read.DuplicateFiles = dataloader.KeepDuplicates
	if _, err := runSplit(t.Context(), step, config); !IsPermanent(err) || !strings.Contains(err.Error(), "about 6 billion records") {
		t.Errorf("split: %v", err)
	}

	data, _, err := dataloader.Describe(t.Context(), source.Open, dataloader.Description{
		Edition: edition.Newest, Files: files[:1], Label: "y", Categories: config.Categories,
	})
	if err != nil {
		t.Fatal(err)
	}
	data.Files, data.Records = files, records*days
	if _, _, err := OpenTable(t.Context(), step, data); !IsPermanent(err) || !strings.Contains(err.Error(), "12 billion in total") {
		t.Errorf("OpenTable: %v", err)
	}
}
