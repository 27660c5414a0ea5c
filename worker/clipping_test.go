package worker_test

import (
	"context"
	"os"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

func TestClippingIsDeterministicUnderFaults(t *testing.T) {
	clipped := sameInScenarios(t, func(c *workflow.TrainConfig) { c.ClipNorm = 0.05 })
	if unclipped := trainWithoutFaults(t); clipped.Digest == unclipped.Digest {
		t.Error("clip_norm 0.05 did not change the digest")
	}
}

// withOutlier adds records with a huge value to a file.
func withOutlier(t *testing.T, path string) dataloader.Dataset {
	t.Helper()
	content, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, append(content, "1e30,2,3,4,5,1e30,x\n1e30,2,3,4,5,1e30,y\n"...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	// The context of t must not be used in the bubble of a scenario.
	data, _, err := dataloader.Describe(context.Background(), worker.OpenFile, dataloader.Description{
		Files: []dataloader.File{{Path: path}}, Label: "class", Holdout: 0.2, Seed: 1, Normalize: "none",
	})
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// The data has outliers whose gradients are not finite.
func TestSkippedStepsAreDeterministicUnderFaults(t *testing.T) {
	got := sameInScenarios(t, func(c *workflow.TrainConfig) {
		c.NonFinite, c.Model.Layers[0].Activation = "skip", "relu"
		c.Data = withOutlier(t, c.Data.Files[0].Path)
	})
	if got.Skipped == "" || got.Skipped == "0" {
		t.Error("no step was skipped")
	}
}
