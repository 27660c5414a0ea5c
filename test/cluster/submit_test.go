package cluster_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func commandSpec(step string) string {
	return "{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: " + step + "}}"
}

func TestImpossibleRunsAreRejectedAtSubmission(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret).Control()
		// Run one command to ensure that the node has registered.
		c.watch(c.client(secret), c.submit(c.client(secret), commandSpec("{operator: command, with: {command: [output, '{}']}}"), nil).Id, nil)
		for _, test := range []struct {
			spec, message string
			code          codes.Code
		}{
			{commandSpec("{operator: comand}"), `did you mean "command"`, codes.InvalidArgument},
			{
				commandSpec("{operator: command, with: {command: [output]}, resources: {memory: 16GiB}}"),
				"needs 16 GiB of memory, but no eligible node has more than 8 GiB free", codes.ResourceExhausted,
			},
		} {
			_, err := client.SubmitRun(t.Context(), &weirv1.SubmitRunRequest{SpecName: "x.yaml", Spec: test.spec})
			if status.Code(err) != test.code || !strings.Contains(err.Error(), test.message) {
				t.Errorf("got %v, want %v with %q", err, test.code, test.message)
			}
		}
		runs, err := client.ListRuns(t.Context(), &weirv1.ListRunsRequest{})
		if err != nil || len(runs.Runs) != 1 || runs.Runs[0].Spec != "" {
			t.Errorf("runs: %v, %v", runs, err)
		}
	})
}

func TestFailureNamesTaskNodeAndExit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		run := c.watch(client, c.submit(client, commandSpec("{operator: command, with: {command: [fail, no luck]}}"), nil).Id, nil)
		if f := run.Failure; run.State != weirv1.RunState_RUN_STATE_FAILED || f.Step != "a" || f.Attempt != 1 ||
			f.Task.Node != "n1" || f.Task.Exit.Code != 1 {
			t.Errorf("run is %v: %v", run.State, f)
		}
	})
}

func TestCanceledRunReleasesTasksAndResources(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.network.SetLatency(5 * time.Millisecond)
		node := c.startNode("n1")
		client := c.client(secret)
		run := c.submit(client, trainingSpec, digitsInputs(t))
		run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
			if update.Run.Steps[1].Assignment != nil && update.Run.EndedAt == nil {
				if _, err := client.Control().CancelRun(t.Context(), &weirv1.CancelRunRequest{Run: run.Id}); err != nil {
					t.Error(err)
				}
			}
		})
		if run.State != weirv1.RunState_RUN_STATE_CANCELLED {
			t.Fatal(describe(run))
		}
		<-time.After(10 * time.Second)
		if tasks := node.tasks(); len(tasks) > 0 {
			t.Errorf("still running: %v", tasks)
		}
		nodes, err := client.Control().ListNodes(t.Context(), &weirv1.ListNodesRequest{})
		if err != nil || len(nodes.Nodes) != 1 || nodes.Nodes[0].Tasks != 0 || nodes.Nodes[0].Used.MemoryBytes != 0 {
			t.Errorf("node is %v, %v", nodes, err)
		}
	})
}
