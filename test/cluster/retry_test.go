package cluster_test

import (
	"context"
	"crypto/rand"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// TestRetryResumesCanceledTraining cancels a job after its first checkpoint, retries the run, and compares the digest
// with that of an uninterrupted job.
func TestRetryResumesCanceledTraining(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(5 * time.Millisecond)
		c.startNode("n1")
		c.startNode("n2")
		client := c.client(secret)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		run := c.submit(client, trainingSpec, digitsInputs(t))
		var once sync.Once
		run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
			if update.Run.Steps[1].Checkpoint != nil {
				once.Do(func() {
					if _, err := client.Control().CancelRun(ctx, &weirv1.CancelRunRequest{RequestId: rand.Text(), Run: run.Id}); err != nil {
						t.Error(err)
					}
				})
			}
		})
		if run.State != weirv1.RunState_RUN_STATE_CANCELLED {
			t.Fatal(describe(run))
		}
		response, err := client.Control().RetryRun(ctx, &weirv1.RetryRunRequest{RequestId: rand.Text(), Run: run.Id})
		if err != nil {
			t.Fatal(err)
		}
		if split := response.Run.Steps[0]; split.State != weirv1.StepState_STEP_STATE_SUCCEEDED || split.Attempt != 1 {
			t.Errorf("the step before the training was retried: %v", split)
		}
		run = c.watch(client, run.Id, nil)
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Fatal(describe(run))
		}
		step := run.Steps[1]
		if step.Outputs["digest"] != digest || step.Assignment.GetRestore().GetVersion() == 0 {
			t.Errorf("resumed from version %d with digest %s, want %s", step.Assignment.GetRestore().GetVersion(), step.Outputs["digest"], digest)
		}
	})
}
