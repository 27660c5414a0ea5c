package cluster_test

import (
	"crypto/rand"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestDrillOmitsStepsAfterTraining(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		response, err := client.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{
			RequestId: rand.Text(), SpecName: "test.yaml", Spec: trainingSpec, Inputs: digitsInputs(t),
			Drill: "train", Settings: map[string]string{"train.epochs": "1"},
		})
		if err != nil {
			t.Fatal(err)
		}
		run := c.watch(client, response.Run.Id, nil)
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || len(run.Steps) != 2 || run.Workflow != "training-drill" {
			t.Errorf("%s has %d steps, want split and train: %s", run.Workflow, len(run.Steps), describe(run))
		}
	})
}
