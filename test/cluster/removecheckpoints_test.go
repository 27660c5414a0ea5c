package cluster_test

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/runview"
)

func TestRunOutlivesItsCheckpoints(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startNode("n1")
		client, ctx := c.client(secret), t.Context()
		api := client.Control()
		remove := func() (uint32, error) {
			response, err := api.RemoveCheckpoints(ctx, &weirv1.RemoveCheckpointsRequest{RequestId: rand.Text(), Run: "1"})
			return response.GetCount(), err
		}
		const export = "  export: {operator: export, with: {model: \"${steps.train.model}\", name: digits}}\n"
		run := c.watch(client, c.submit(client, trainingSpec+export, digitsInputs(t)).Id, nil)
		time.Sleep(time.Second) // Let its tasks exit.
		dryRun, err := api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: "1", Step: "split", DryRun: true})
		if err != nil || !strings.Contains(strings.Join(dryRun.Warnings, " "), "if its outputs change, train starts over") {
			t.Errorf("a retry of an earlier step: %v, %v", dryRun, err)
		}

		_, err = remove()
		wantRefused(t, err, codes.FailedPrecondition, "the checkpoints of run 1 cannot be removed: it produced the model")
		if _, err := api.RemoveVersion(ctx, &weirv1.RemoveVersionRequest{Kind: "model", Name: "digits", Version: 1}); err != nil {
			t.Fatal(err)
		}
		for _, hasAny := range []bool{true, false} {
			if count, err := remove(); err != nil || (count > 0) != hasAny {
				t.Fatalf("removed %d checkpoints: %v", count, err)
			}
		}
		isCheckpoint := func(key string) bool { return strings.HasPrefix(key, "checkpoints/") }
		if keys := c.keysOfRun(run); len(keys) == 0 || slices.ContainsFunc(keys, isCheckpoint) {
			t.Errorf("the run has the keys %v", keys)
		}

		_, err = api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: "1", Step: "export"})
		wantRefused(t, err, codes.InvalidArgument, "weir run retry 1 --step train")
		retried, err := api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: "1", Step: "train"})
		digest := runview.Step(run, "train").Outputs["digest"]
		if err != nil || runview.Step(retried.Run, "train").EarlierOutputs["digest"] != digest {
			t.Fatalf("the retry has lost the earlier outputs: %v", err)
		}
		if again := runview.Step(c.watch(client, run.Id, nil), "train"); again.Outputs["digest"] != digest || len(again.EarlierOutputs) > 0 {
			t.Errorf("after the retry: %v", again)
		}
	})
}
