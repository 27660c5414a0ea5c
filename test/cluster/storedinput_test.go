package cluster_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestCheckpointInAStoredInputBlocksRemoval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		const header = "apiVersion: weir/v1\nkind: Workflow\nname: a\n"
		const succeeded = weirv1.RunState_RUN_STATE_SUCCEEDED
		first := c.runToEnd(client, &weirv1.SubmitRunRequest{Spec: trainingSpec, Inputs: digitsInputs(t)}, succeeded)
		// No single member is large, so the whole value is stored as one object.
		second := c.runToEnd(client, &weirv1.SubmitRunRequest{OwnFolders: true, Spec: header + fmt.Sprintf(
			`steps: {a: {operator: command, with: {code: none, command: [output, '{"value": {"checkpoint": "checkpoints/%s/train/1.json", "a": "%03000d", "b": "%03000[2]d"}}']}}}`,
			first.Id, 0)}, succeeded)
		stored := second.Steps[0].Outputs["value"]
		if len(stored) > 200 {
			t.Fatalf("the value is not stored: %.200s", stored)
		}
		if _, err := client.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{
			Spec:   header + "inputs: {model: {type: string}}\nsteps: {a: {operator: command, with: {command: [sleep, 1m]}}}",
			Inputs: map[string]string{"model": stored},
		}); err != nil {
			t.Fatal(err)
		}
		_, err := c.removeRun(client, "1")
		wantRefused(t, err, codes.FailedPrecondition, "run 3 uses its checkpoints")
		c.wantEnd(client, "3", succeeded)
		if _, err := c.removeRun(client, "1"); err != nil {
			t.Error(err)
		}
	})
}
