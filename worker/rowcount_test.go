package worker

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// The data has more keys than are sampled. A table holds only the keys that its embeddings look up.
func TestRowsAreCountedByTable(t *testing.T) {
	var text strings.Builder
	text.WriteString("user,kind,seen,unused,click\n")
	for i := range 60_000 {
		fmt.Fprintf(&text, "u%d,k%d,a%[1]d|b%[1]d|c%[1]d|d%[1]d,x%[1]d,%[3]d\n", i, i%3, i%2)
	}
	path := filepath.Join(t.TempDir(), "data.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	file := dataloader.File{Path: path, SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(text.String())))}
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	blocks := &dataloader.BlockCache{Store: cache.BlocksIn(store, "", slog.Default())}
	data, _, err := dataloader.Describe(t.Context(), OpenFile, dataloader.Description{
		Edition: edition.Newest, Files: []dataloader.File{file}, Label: "click", Blocks: blocks,
		Categories: []string{"user", "kind", "each(seen)", "unused"}, Holdout: 0.001, Seed: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	layout := &model.Layout{Tensors: []model.TensorShape{{Name: "bias", Shape: []int{1}}}, Embeddings: []model.Embedding{
		{Name: "user", Category: "user", Dimension: 16},
		{Name: "seen", Category: "seen", Dimension: 16, Length: 2},
		{Name: "kind", Category: "kind", Dimension: 128, Table: 1},
		{Name: "known", Category: "user", Dimension: 8, Table: 2, Variant: 1, Frozen: true},
	}}
	data.Schema = data.Schema.Reading(layout.Embeddings)
	config := workflow.TrainConfig{
		Data: data, Model: model.Spec{Program: &model.Program{Class: "net:Net", Layout: layout}},
		Optimizer: optim.Spec{Name: "adagrad", Rate: 0.1}, Replicas: 2, Partitions: 6, Batch: 512, Epochs: 1,
	}
	o := objective{plan: config.Plan(1), numCategories: len(data.Schema.Categories)}
	if o.model, err = model.New(config.Model, data.Schema); err != nil {
		t.Fatal(err)
	}
	if o.table, err = dataloader.Open(t.Context(), OpenFile, data); err != nil {
		t.Fatal(err)
	}
	got, err := o.estimateRows(t.Context(), &config)
	if err != nil {
		t.Fatal(err)
	}
	// A record creates three rows of 162 bytes and a frozen one of 66. The sample has an error of about 0.2%.
	exact := float64(data.Records * (3*162 + 66))
	enough := 1.5 * (exact + float64(data.Records*4*24))
	if least := float64(got.Least); least > exact || least < 0.9*exact || float64(got.Enough) < 0.99*enough || float64(got.Enough) > 1.01*enough {
		t.Errorf("got %+v, want a little less than %.0f, and about %.0f", got, exact, enough)
	}

	// The sample of blocks does not know which values of a list are kept, so it counts all four, and certifies nothing.
	if o.blocks, err = data.WithBlocks(blocks).OpenBlocks(t.Context(), OpenFile); err != nil {
		t.Fatal(err)
	}
	defer o.blocks.Close()
	enough = 1.5 * float64(data.Records*(5*162+66+6*24))
	got, err = o.estimateRows(t.Context(), &config)
	if err != nil || got.Least > 0 || float64(got.Enough) < enough || float64(got.Enough) > 1.15*enough {
		t.Errorf("from blocks: got %+v, %v; want a little more than %.0f", got, err, enough)
	}
}
