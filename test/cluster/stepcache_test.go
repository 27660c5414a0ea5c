package cluster_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/budget"
)

const exportDigits = "  export: {operator: export, with: {model: \"${steps.train.model}\", name: digits}}\n"

// runToEnd submits a run, waits for it to end, and fails the test unless its state is want.
func (c *cluster) runToEnd(client *control.Client, request *weirv1.SubmitRunRequest, want weirv1.RunState) *weirv1.Run {
	c.t.Helper()
	response, err := client.Control().SubmitRun(c.t.Context(), request)
	if err != nil {
		c.t.Fatal(err)
	}
	return c.wantEnd(client, response.Run.Id, want)
}

func (c *cluster) wantEnd(client *control.Client, id string, want weirv1.RunState) *weirv1.Run {
	c.t.Helper()
	run := c.watch(client, id, nil)
	if run.State != want {
		c.t.Fatalf("want %v: %s", want, describe(run))
	}
	time.Sleep(time.Second) // Let its tasks exit.
	return run
}

func reusesTraining(run *weirv1.Run) bool {
	return slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return s.Name == "train" && s.ReusedFrom != "" })
}

func TestModelKeepsTheCheckpointOfAReusedStep(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.stop("c1")
		c.launch(c.peers[0], coordinator.Config{Peers: c.peers, Keep: 5 * time.Minute})
		c.startNode("n1")
		client := c.client(secret)
		first := c.runToEnd(client, &weirv1.SubmitRunRequest{Spec: trainingSpec, Inputs: digitsInputs(t)}, weirv1.RunState_RUN_STATE_SUCCEEDED)
		const late = `
  pause: {operator: command, with: {command: [sleep, 8m]}}
  export: {operator: export, after: [pause], with: {model: "${steps.train.model}", name: digits}}
`
		if _, err := client.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{Spec: trainingSpec + late, Inputs: digitsInputs(t), Like: "1"}); err != nil {
			t.Fatal(err)
		}
		_, err := c.removeRun(client, "1")
		wantRefused(t, err, codes.FailedPrecondition, "run 2 reuses its steps")
		if second := c.wantEnd(client, "2", weirv1.RunState_RUN_STATE_SUCCEEDED); !reusesTraining(second) { // The run takes longer than Keep.
			t.Fatal(describe(second))
		}
		_, err = c.removeRun(client, "1")
		wantRefused(t, err, codes.FailedPrecondition, "weir model rm digits@1")
		time.Sleep(8 * time.Minute)
		if !slices.ContainsFunc(c.keysOfRun(first), func(key string) bool { return strings.HasPrefix(key, "checkpoints/") }) {
			t.Error("the checkpoint of the newest model has expired")
		}
		if _, err := client.Control().RemoveVersion(t.Context(), &weirv1.RemoveVersionRequest{Kind: "model", Name: "digits", Version: 1}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.removeRun(client, "1"); err != nil {
			t.Error(err)
		}
	})
}

func TestReusedStepOfARemovedRunIsComputedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		retry := func(step string) error {
			_, err := client.Control().RetryRun(t.Context(), &weirv1.RetryRunRequest{Run: "2", Step: step})
			return err
		}
		const succeeded = weirv1.RunState_RUN_STATE_SUCCEEDED
		spec := trainingSpec + "  report: {operator: command, with: {command: [output, '{\"loss\": ${steps.evaluate.log_loss}}']}}\n"
		c.runToEnd(client, &weirv1.SubmitRunRequest{Spec: spec, Inputs: digitsInputs(t)}, succeeded)
		second := c.runToEnd(client, &weirv1.SubmitRunRequest{Like: "1"}, succeeded)
		if _, err := c.removeRun(client, "1"); err != nil || !reusesTraining(second) {
			t.Fatal(err, describe(second))
		}
		for range 2 { // before and after the files are deleted
			wantRefused(t, retry("evaluate"), codes.InvalidArgument, "weir run retry 2 --step train")
			time.Sleep(130 * time.Second)
		}
		if err := retry("report"); err != nil { // It does not read the model.
			t.Fatal(err)
		}
		c.wantEnd(client, second.Id, succeeded)
		if third := c.runToEnd(client, &weirv1.SubmitRunRequest{Spec: spec + exportDigits, Inputs: digitsInputs(t), Like: "2"}, succeeded); reusesTraining(third) {
			t.Error(describe(third))
		}
		if err := retry("train"); err != nil {
			t.Fatal(err)
		}
		c.wantEnd(client, second.Id, succeeded)
	})
}
