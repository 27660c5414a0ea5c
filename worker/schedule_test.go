package worker_test

import (
	"strings"
	"testing"
	"testing/synctest"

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

func TestUnfinishedWarmUpCausesWarning(t *testing.T) {
	got := trainOnce(t, func(c *workflow.TrainConfig) { c.Optimizer.Schedule = optim.Schedule{Name: "constant", WarmUp: 400} })
	if !strings.Contains(got.Notes, "reaches only 0.1 of its full value") {
		t.Errorf("no warning in %+v", got)
	}
}

func TestBatchNormOfOneRecordIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := trainConfig(t)
		config.Batch, config.Epochs = 1, 1
		config.Model.Layers = []model.Layer{{Type: "dense", Units: 3}, {Type: "batch_norm"}}
		g := newGang(t, config)
		g.begin(1, 1)
		if f := <-g.failure; !f.GetPermanent() || !strings.Contains(f.GetMessage(), "use layer_norm") {
			t.Errorf("delivered %v, want a permanent failure with a remedy", f)
		}
		for _, tk := range g.tasks() {
			tk.cancel()
			<-tk.result
		}
	})
}
