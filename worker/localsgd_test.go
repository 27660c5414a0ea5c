package worker_test

import (
	"strconv"
	"testing"

	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// The round length does not divide the number of training steps.
func TestLocalSGDIsDeterministicUnderFaults(t *testing.T) {
	exact := trainWithoutFaults(t)
	for _, spec := range []optim.Spec{{Name: "momentum", Rate: 0.05, Momentum: 0.9}, {Name: "adam", Rate: 0.01}} {
		t.Run(spec.Name, func(t *testing.T) {
			r := sameInScenarios(t, func(c *workflow.TrainConfig) {
				c.Mode, c.AverageEvery, c.Optimizer, c.Epochs = workflow.ModeLocal, 3, spec, 4*c.Epochs
			})
			loss, err := strconv.ParseFloat(r.Loss, 64)
			want, wantErr := strconv.ParseFloat(exact.Loss, 64)
			if err != nil || wantErr != nil || loss > 1.2*want {
				t.Errorf("got loss %v after four times the epochs, want about %v as in sync mode", loss, want)
			}
			steps, _ := strconv.Atoi(exact.Versions)
			if versions, _ := strconv.Atoi(r.Versions); versions != (4*steps+2)/3 {
				t.Errorf("%s versions of 3 training steps each, want %d", r.Versions, (4*steps+2)/3)
			}
		})
	}
}

// With one replica and a stateless optimizer, local SGD equals sync mode up to rounding.
func TestLocalSGDWithOneReplicaMatchesSync(t *testing.T) {
	var losses [2]float64
	steps := 0
	for i, mode := range []string{workflow.ModeSync, workflow.ModeLocal} {
		r := trainOnce(t, func(c *workflow.TrainConfig) {
			c.Replicas, c.Mode, c.AverageEvery = 1, mode, max(steps-1, 1) // The loss is that of the last round, which has one step.
			c.Optimizer = optim.Spec{Name: "sgd", Rate: 0.05}
		})
		steps, _ = strconv.Atoi(r.Versions)
		var err error
		if losses[i], err = strconv.ParseFloat(r.Loss, 64); err != nil {
			t.Fatal(err)
		}
	}
	if d := losses[0] - losses[1]; d > 1e-4 || d < -1e-4 { // float32 rounding over 40 steps
		t.Errorf("got loss %v in sync mode, but %v in local mode", losses[0], losses[1])
	}
}
