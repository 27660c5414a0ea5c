package worker_test

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// A cosine schedule spans the whole job by default. One that ends earlier causes a warning.
func TestCosineScheduleSpansJobByDefault(t *testing.T) {
	train := func(steps int) result {
		return trainOnce(t, func(c *workflow.TrainConfig) {
			c.Optimizer.Schedule = optim.Schedule{Name: "cosine", WarmUp: 3, Steps: steps}
		})
	}
	byDefault := train(0)
	const steps = 40 // eight epochs of about 96 records, 20 per step
	if explicit := train(steps - 3); explicit != byDefault {
		t.Errorf("default steps: %+v; explicit steps: %+v", byDefault, explicit)
	}
	if short := train(10); !strings.Contains(short.Notes, "0 from training step 14 of 40") {
		t.Errorf("no warning about a schedule that ends early: %+v", short)
	}
}

func TestIneffectiveSettingsCauseWarnings(t *testing.T) {
	for want, mutate := range map[string]func(*workflow.TrainConfig){
		"reaches only 0.1 of its full value": func(c *workflow.TrainConfig) { c.Optimizer.Schedule = optim.Schedule{Name: "constant", WarmUp: 400} },
		"batch_norm maps all records to the same value": func(c *workflow.TrainConfig) {
			c.Batch, c.Epochs = 1, 1
			c.Model.Layers = []model.Layer{{Type: "dense", Units: 3}, {Type: "batch_norm"}}
		},
	} {
		if got := trainOnce(t, mutate); !strings.Contains(got.Notes, want) {
			t.Errorf("no warning %q in %+v", want, got)
		}
	}
}
