package cluster_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
)

const outputCommandSpec = `
apiVersion: weir/v1
kind: Workflow
name: %s
inputs: {x: {type: integer, default: 1}}
steps:
  first: {operator: command, with: {command: [output, '{"y": ${inputs.x}}']}}
`

// forceArchival submits and cancels runs until the earlier ones have moved from the replicated state to the archive.
func (c *cluster) forceArchival(client *control.Client, runs int) {
	c.t.Helper()
	for range runs {
		run := c.submit(client, fmt.Sprintf(outputCommandSpec, "other"), nil)
		if _, err := client.Control().CancelRun(c.t.Context(), &weirv1.CancelRunRequest{Run: run.Id}); err != nil {
			c.t.Fatal(err)
		}
	}
	time.Sleep(10 * time.Second) // An ended run stays in the state for five seconds.
	if batches, err := c.blobs.List(c.t.Context(), "runs/"); err != nil || len(batches) == 0 {
		c.t.Fatalf("no run was archived: %v", err)
	}
}

// Archived runs can be read, listed, tagged and retried like any other run, also after a leader change.
func TestArchivedRunsRemainAccessible(t *testing.T) {
	t.Parallel()
	asAdminAndMember(t, 3, func(t *testing.T, c *cluster, client *control.Client) {
		control := client.Control()
		ctx := t.Context()
		first := proto.CloneOf(c.submit(client, fmt.Sprintf(outputCommandSpec, "first"), map[string]string{"x": "7"}))
		request := rand.Text()
		response, err := control.SubmitRun(ctx, &weirv1.SubmitRunRequest{RequestId: request, SpecName: "test.yaml", Spec: fmt.Sprintf(outputCommandSpec, "other")})
		if err != nil {
			t.Fatal(err)
		}
		second := response.Run
		if _, err := control.CancelRun(ctx, &weirv1.CancelRunRequest{Run: second.Id}); err != nil {
			t.Fatal(err)
		}
		c.forceArchival(client, 248) // No run starts, because there are no nodes yet.

		list := func(filter string) *weirv1.ListRunsResponse {
			t.Helper()
			response, err := control.ListRuns(ctx, &weirv1.ListRunsRequest{Summaries: true, Filter: filter, Limit: 30})
			if err != nil {
				t.Fatal(err)
			}
			return response
		}
		all := list("")
		if all.Total != 250 || len(all.Summaries) != 30 || all.Summaries[0].Id != first.Id || all.Summaries[1].Number != 250 {
			t.Errorf("%d of %d runs are listed, beginning with %v; want the active run first", len(all.Summaries), all.Total, all.Summaries[0])
		}
		seen := make(map[uint64]bool)
		for page := all; ; {
			for _, run := range page.Summaries {
				if seen[run.Number] {
					t.Errorf("run %d is on two pages", run.Number)
				}
				seen[run.Number] = true
			}
			if page.NextPageToken == "" {
				break
			}
			var err error
			if page, err = control.ListRuns(ctx, &weirv1.ListRunsRequest{Summaries: true, Limit: 100, PageToken: page.NextPageToken}); err != nil {
				t.Fatal(err)
			}
		}
		if len(seen) != 250 {
			t.Errorf("the pages have %d runs", len(seen))
		}
		released, err := control.ListRuns(ctx, &weirv1.ListRunsRequest{Limit: 1000})
		if err != nil || len(released.Runs) != 250 || released.Runs[249].Id != first.Id || len(released.Runs[0].Steps) != 1 {
			t.Errorf("a client of the first release sees %d runs, %v", len(released.GetRuns()), err)
		}

		c.stop(c.leader()) // The next leader has a separate index.
		repeated, err := control.SubmitRun(ctx, &weirv1.SubmitRunRequest{RequestId: request, SpecName: "test.yaml", Spec: fmt.Sprintf(outputCommandSpec, "other")})
		if err != nil || repeated.Run.Id != second.Id {
			t.Errorf("a late retry of the request returned run %v, %v", repeated.GetRun().GetNumber(), err)
		}
		for _, name := range []string{"2", second.Id, strings.ToLower(second.Id[:len(second.Id)-1])} {
			if response, err := control.GetRun(ctx, &weirv1.GetRunRequest{Run: name}); err != nil || response.Run.Id != second.Id || response.Run.Spec == "" {
				t.Errorf("run %s is %v, %v", name, response, err)
			}
		}
		if response, err := control.GetRun(ctx, &weirv1.GetRunRequest{Run: second.Id[:2]}); err == nil {
			t.Errorf("a prefix of all ids resolved to run %d", response.Run.Number)
		}
		if response, err := control.CancelRun(ctx, &weirv1.CancelRunRequest{Run: "2"}); err != nil || response.Run.State != weirv1.RunState_RUN_STATE_CANCELLED {
			t.Errorf("cancel an ended run: %v, %v", response, err)
		}
		if response, err := control.ListCheckpoints(ctx, &weirv1.ListCheckpointsRequest{Run: "2"}); err != nil || len(response.Checkpoints) > 0 {
			t.Errorf("checkpoints of the archived run: %v, %v", response, err)
		}
		if _, err := control.LabelRun(ctx, &weirv1.LabelRunRequest{Run: "2", Tags: map[string]string{"team": "ads"}, Note: new("try it again")}); err != nil {
			t.Error(err)
		}
		if found := list("tags.team = 'ads' and state = 'cancelled'"); found.Total != 1 || found.Summaries[0].Id != second.Id {
			t.Errorf("search by tag returned %v", found)
		}
		c.startNode("n1")
		if _, err := control.RetryRun(ctx, &weirv1.RetryRunRequest{Run: "3"}); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"3", "1"} {
			if run := c.watch(client, name, nil); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
				t.Error(describe(run))
			}
		}
		if found := list("metrics.y = 7 and params.x = 7 and workflow like 'fir%'"); found.Total != 1 {
			t.Errorf("search by metric returned %v", found)
		}
		if found := list("metrics.z = 7"); found.Total != 0 || found.Hint != "no run has metrics.z" {
			t.Errorf("search by an unknown metric returned %v", found)
		}
	})
}

// A run's checkpoints expire some time after it ends, unless its model is in use. The run remains and can be retried
// from scratch.
func TestOldCheckpointsExpire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.stop("c1")
		c.launch(c.peers[0], coordinator.Config{Peers: c.peers, Keep: 5 * time.Minute})
		c.startNode("n1")
		client := c.client(secret)
		expired := c.watch(client, c.submit(client, trainingSpec, digitsInputs(t)).Id, nil)
		export := "  export: {operator: export, with: {model: \"${steps.train.model}\", name: digits}}\n"
		exported := c.watch(client, c.submit(client, trainingSpec+export, digitsInputs(t)).Id, nil)
		checkpoints := func(run *weirv1.Run) int {
			t.Helper()
			response, err := client.Control().ListCheckpoints(t.Context(), &weirv1.ListCheckpointsRequest{Run: run.Id})
			if err != nil {
				t.Fatal(err)
			}
			stored, err := checkpoint.List(t.Context(), c.blobs, "checkpoints/"+run.Id+"/")
			// An unlisted checkpoint is deleted with a delay.
			if err != nil || len(stored) < len(response.Checkpoints) {
				t.Errorf("run %d: %d checkpoints are listed, %d are stored, %v", run.Number, len(response.Checkpoints), len(stored), err)
			}
			return len(stored)
		}
		if checkpoints(expired) == 0 || checkpoints(exported) == 0 {
			t.Fatal("no checkpoints before the expiry")
		}
		time.Sleep(8 * time.Minute)
		if checkpoints(expired) > 0 || checkpoints(exported) == 0 {
			t.Error("want only the checkpoints of the latest model version")
		}
		if _, err := client.Control().RetryRun(t.Context(), &weirv1.RetryRunRequest{Run: expired.Id, Step: "train"}); err != nil {
			t.Fatal(err)
		}
		if repeated := c.watch(client, expired.Id, nil); repeated.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Error(describe(repeated))
		}
	})
}

// Without a retention period, an old run loses only its logs and the checkpoints that its last one supersedes.
func TestOldRunKeepsItsOutputsByDefault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.stop("c1")
		c.launch(c.peers[0], coordinator.Config{Peers: c.peers, Keep: 5 * time.Minute, KeepsOutputs: true})
		c.startNode("n1")
		client := c.client(secret)
		for _, isArchived := range []bool{false, true} {
			request := &weirv1.SubmitRunRequest{Spec: trainingSpec, Inputs: digitsInputs(t), Fresh: true}
			run := c.runToEnd(client, request, weirv1.RunState_RUN_STATE_SUCCEEDED)
			list := func() []*weirv1.Checkpoint {
				return orFatal(client.Control().ListCheckpoints(t.Context(), &weirv1.ListCheckpointsRequest{Run: run.Id}))(t).Checkpoints
			}
			before := list()
			if isArchived {
				c.forceArchival(client, 250)
			}
			time.Sleep(8 * time.Minute)
			after, stored := list(), orFatal(checkpoint.List(t.Context(), c.blobs, "checkpoints/"+run.Id+"/"))(t)
			if len(before) < 2 || len(after) != 1 || len(stored) != 1 || after[0].Manifest != before[len(before)-1].Manifest {
				t.Errorf("of %d checkpoints, %v are listed and %d are stored; want the last", len(before), after, len(stored))
			}
			if logs := orFatal(c.blobs.List(t.Context(), "logs/"+run.Id+"/"))(t); len(logs) > 0 {
				t.Errorf("%d files of the logs remain", len(logs))
			}
			orFatal(client.Control().RetryRun(t.Context(), &weirv1.RetryRunRequest{Run: run.Id, Step: "evaluate"}))(t)
			if repeated := c.watch(client, run.Id, nil); repeated.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
				t.Error(describe(repeated))
			}
		}
	})
}

// A run with child runs can be retried after all of them are archived, and keeps the same child runs.
func TestRetryOfArchivedLoopKeepsChildRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		control := client.Control()
		loop := c.watch(client, c.submit(client, `
apiVersion: weir/v1
kind: Workflow
name: loop
steps:
  trial:
    each: {x: [1, 2]}
    steps:
      first: {operator: command, with: {command: [output, '{"y": ${each.x}}']}}
      second: {operator: command, when: each.x == 2, with: {command: [fail, "${steps.first.y}"]}}
`, nil).Id, nil)
		if loop.State != weirv1.RunState_RUN_STATE_FAILED || len(loop.Steps[0].Children.List) != 2 {
			t.Fatal(describe(loop))
		}
		c.forceArchival(client, 250)
		for _, run := range []string{"1", "2", "3"} {
			if response, err := control.GetRun(t.Context(), &weirv1.GetRunRequest{Run: run}); err != nil || response.Run.Spec == "" {
				t.Errorf("run %s is %v, %v", run, response, err)
			}
		}
		if _, err := control.RetryRun(t.Context(), &weirv1.RetryRunRequest{Run: "1"}); err != nil {
			t.Fatal(err)
		}
		repeated := c.watch(client, "1", nil)
		for i, child := range repeated.Steps[0].Children.List {
			if child.RunId != loop.Steps[0].Children.List[i].RunId {
				t.Errorf("trial %d was replaced by a new run", i)
			}
		}
	})
}

// A list of large runs must fit the message size limit. Clients of the first release get full runs as far as they fit,
// and current clients get pages.
func TestListOfLargeRunsFitsMessageLimit(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		client := c.client(secret)
		const runs = 60
		large := `"` + strings.Repeat("x", 300<<10) + `"` // as large as the schema of a wide table
		for range runs {
			c.submit(client, edit.First(fmt.Sprintf(outputCommandSpec, "large"), "type: integer, default: 1", "type: string"), map[string]string{"x": large})
		}
		released, err := client.Control().ListRuns(t.Context(), &weirv1.ListRunsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if first, last := released.Runs[0], released.Runs[runs-1]; len(released.Runs) != runs || first.Inputs["x"] != large || last.Number != 1 || len(last.Steps) != 1 {
			t.Errorf("a client of the first release sees %d runs", len(released.Runs))
		}
		request := &weirv1.ListRunsRequest{Summaries: true, Whole: true}
		for seen := 0; ; {
			page, err := client.Control().ListRuns(t.Context(), request)
			if err != nil {
				t.Fatal(err)
			}
			for i, run := range page.Runs {
				if run.Inputs["x"] != large || run.Id != page.Summaries[i].Id {
					t.Fatalf("run %d is incomplete", run.Number)
				}
			}
			seen += len(page.Runs)
			if page.NextPageToken == "" {
				if seen != runs {
					t.Errorf("the pages have %d runs", seen)
				}
				return
			}
			request.PageToken = page.NextPageToken
		}
	})
}
