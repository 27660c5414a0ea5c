package leaderboard

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow/proposal"
)

// compareTrees runs the trees on a CSV table with the numeric label y.
func compareTrees(t *testing.T, content []byte, d dataloader.Description) proposal.Leaderboard {
	t.Helper()
	d.Predict = "number"
	return compareModels(t, content, d, "trees")
}

// compareModels runs some kinds of model on a CSV table with the label y.
func compareModels(t *testing.T, content []byte, d dataloader.Description, models ...string) proposal.Leaderboard {
	t.Helper()
	path := filepath.Join(t.TempDir(), "table.csv")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	d.Edition, d.Files, d.Label = edition.Newest, []dataloader.File{{Path: path}}, "y"
	data, _, err := dataloader.Describe(t.Context(), source.Open, d)
	if err != nil {
		t.Fatal(err)
	}
	result, err := Run(t.Context(), source.Open, data, data.Records, models)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func TestLossesAreCrossValidated(t *testing.T) {
	const records = 100
	random, content := rand.New(rand.NewPCG(1, 2)), []byte("x,w,y\n")
	labels, weights := make([]float64, records), make([]float64, records)
	for r := range records {
		x := random.Float64()
		labels[r], weights[r] = 5*x+random.NormFloat64(), float64(1+random.IntN(3))
		content = fmt.Appendf(content, "%v,%v,%v\n", x, weights[r], labels[r])
	}
	entries := compareTrees(t, content, dataloader.Description{Weight: "w"}).Entries
	if len(entries) != 2 || entries[0].Model != "trees" || entries[1].Model != "constant" {
		t.Fatalf("got %+v, want trees before the constant", entries)
	}
	var trees, constant, total float64 // weighted sums over the validation records
	for i, f := range randomFolds(records, nil) {
		var sum, weight float64
		for _, r := range f.training {
			sum, weight = sum+weights[r]*labels[r], weight+weights[r]
		}
		for _, r := range f.validation {
			trees += weights[r] * math.Pow(entries[0].FoldLosses[i], 2)
			constant += weights[r] * math.Pow(labels[r]-sum/weight, 2)
			total += weights[r]
		}
	}
	for i, squares := range []float64{trees, constant} {
		if want := math.Sqrt(squares / total); math.Abs(entries[i].Loss-want) > 1e-5 { // float32 labels
			t.Errorf("%s: the RMSE is %v, want %v", entries[i].Model, entries[i].Loss, want)
		}
	}
}

func TestElapsedTimeIsKeptOnlyIfItHelps(t *testing.T) {
	for trend, want := range map[float64][]string{0: {"elapsed(at)"}, 0.1: nil} {
		random, content := rand.New(rand.NewPCG(1, 2)), []byte("at,x,y\n")
		for range 100 {
			second, x := random.IntN(60), random.IntN(3)
			content = fmt.Appendf(content, "2026-01-01T00:00:%02dZ,%d,%v\n", second, x, trend*float64(second)+float64(x)+random.NormFloat64()/4)
		}
		var omitted []string
		for _, e := range compareTrees(t, content, dataloader.Description{Categories: []string{"elapsed(at)"}}).Reduced {
			omitted = append(omitted, e.Without...)
		}
		if !slices.Equal(omitted, want) {
			t.Errorf("trend %v: omitted %q, want %q", trend, omitted, want)
		}
	}
}
