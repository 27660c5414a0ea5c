package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
)

// loopSpec loops over a list input. To keep the test short, only every hundredth item starts a process.
const loopSpec = `{apiVersion: weir/v1, kind: Workflow, name: loop, inputs: {items: {type: list}, limit: {type: integer}}, steps: {
  work: {each: "${inputs.items}", max_failures: "${inputs.limit}", steps: {
    item: {operator: command, when: "each.do != 'skip'", with: {command: ["${each.do}", '{"n": ${each.n}}']}}}},
  again: {each: "${steps.work.failures.each}", operator: command, with: {command: [output, '{"n": ${each.n}}']}},
  sum: {operator: command, when: steps.work.failures.count > 0, with: {command: [output, '{"all": ${steps.work.item.n}}']}}},
  outputs: {again: "${steps.again.n}", failed: "${steps.work.failures.indexes}"}}`

// loopInputs returns count items, of which those at 50 and 150 fail.
func loopInputs(count, limit int) map[string]string {
	items := make([]string, count)
	for i := range items {
		do := "skip"
		if i%100 == 0 {
			do = "output"
		} else if i == 50 || i == 150 {
			do = "fail"
		}
		items[i] = fmt.Sprintf(`{"do":%q,"n":%d}`, do, i)
	}
	return map[string]string{"items": "[" + strings.Join(items, ",") + "]", "limit": fmt.Sprint(limit)}
}

func TestLoopToleratesFailuresAcrossALeaderChange(t *testing.T) {
	t.Parallel()
	for _, count := range budget.Size([]int{200}, []int{200, 1010}) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			c.startNode("n1")
			client := c.client(secret)
			api, ctx := client.Control(), t.Context()
			c.awaitSchedulable(client, 1)
			stopped := false
			run := c.watch(client, c.submit(client, loopSpec, loopInputs(count, 2)).Id, func(update *weirv1.WatchRunResponse) {
				if !stopped {
					c.stop(c.leader())
					stopped = true
				}
			})
			if run.Outputs["again"] != "[50,150]" || run.Outputs["failed"] != "[50,150]" || (run.Steps[0].Children.Pages != nil) != (count > 1000) {
				t.Fatalf("%d items: outputs %v: %s", count, run.Outputs, describe(run))
			}
			failures := func() []*weirv1.Child {
				listed, err := api.ListLoopItems(ctx, &weirv1.ListLoopItemsRequest{Run: run.Id, Step: "work", Failed: true})
				if err != nil || len(listed.Items) != 2 || listed.Items[1].Index != 150 || int(listed.Total) != count {
					t.Fatalf("%d items: failures: %v, %v", count, listed, err)
				}
				return listed.Items
			}
			child, err := api.GetRun(ctx, &weirv1.GetRunRequest{Run: failures()[0].RunId})
			if _, copied := child.GetRun().GetInputs()["items"]; err != nil || copied {
				t.Errorf("%d items: the child run has a copy of the list, or %v", count, err)
			}
			_, err = api.ListLoopItems(ctx, &weirv1.ListLoopItemsRequest{Run: run.Id})
			wantRefused(t, err, codes.InvalidArgument, "work, again")

			if _, err := api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: run.Id}); err != nil {
				t.Fatal(err)
			}
			run = c.wantEnd(client, run.Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
			failures()
			// The parent, the items, and twice the runs of the second loop. The failed items have kept their runs.
			if got, want := run.Steps[1].Children.List[1].Number, uint64(1+count+4); got != want {
				t.Errorf("%d items: the last run is %d, want %d", count, got, want)
			}

			removed, err := api.RemoveRun(ctx, &weirv1.RemoveRunRequest{Run: run.Id, RequestId: "remove"})
			if err != nil || len(removed.Numbers) != 1+count+4 || removed.Numbers[0] != run.Number {
				t.Fatalf("%d items: removed %d runs, %v", count, len(removed.GetNumbers()), err)
			}
			left, err := api.ListRuns(ctx, &weirv1.ListRunsRequest{Summaries: true, Children: true})
			if err != nil || len(left.Summaries) > 0 {
				t.Errorf("%d items: %d runs remain, %v", count, len(left.GetSummaries()), err)
			}
		})
	}
}

func TestLargeLoopStopsBeyondItsFailureLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		api, ctx := client.Control(), t.Context()
		c.awaitSchedulable(client, 1)
		const spec = `{apiVersion: weir/v1, kind: Workflow, name: loop, steps: {
  work: {each: {a: 1..100, b: 1..50}, max_failures: 3, operator: command, with: {command: [fail, "no ${each.a}"]}}}}`
		run := c.wantEnd(client, c.submit(client, spec, nil).Id, weirv1.RunState_RUN_STATE_FAILED)
		if !strings.Contains(run.Failure.Message, "4 of 5000 runs did not succeed (max_failures allows 3)") {
			t.Errorf("%v", run.Failure)
		}
		listed, err := api.ListRuns(ctx, &weirv1.ListRunsRequest{Summaries: true, Children: true, Limit: 1000})
		if err != nil || len(listed.Summaries) > 200 {
			t.Fatalf("%d runs were created, %v", len(listed.GetSummaries()), err)
		}
		for _, child := range listed.Summaries {
			if child.EndedAt == nil {
				t.Errorf("run %d outlives its parent", child.Number)
			}
		}
		_, err = api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: "2"})
		wantRefused(t, err, codes.FailedPrecondition, "'weir run retry 1'")
	})
}
