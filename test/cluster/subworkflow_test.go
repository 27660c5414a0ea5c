package cluster_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestParentReportsFailuresAndRetriesInASubWorkflow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		api, ctx := client.Control(), t.Context()
		c.awaitSchedulable(client, 1)
		const spec = `{apiVersion: weir/v1, kind: Workflow, name: nested, outputs: {n: "${steps.inner.work.n}"}, steps: {
  inner: {steps: {work: {each: [output, fail], max_failures: 1, operator: command, with: {command: ["${each}", '{"n": 7}']}}}}}}`
		parent := c.wantEnd(client, c.submit(client, spec, nil).Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
		child := parent.Steps[0].Children.List[0].RunId
		wantExplained := func(run, want string) {
			t.Helper()
			if got := orFatal(api.ExplainRun(ctx, &weirv1.ExplainRunRequest{Run: run}))(t).Sentence; !strings.Contains(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		const failures = "1 of 2 items failed; list them with 'weir run items 2 --step work --failed'"
		wantExplained(parent.Id, failures)
		_, err := api.ListLoopItems(ctx, &weirv1.ListLoopItemsRequest{Run: parent.Id})
		wantRefused(t, err, codes.InvalidArgument, "'weir run items 2'")

		time.Sleep(time.Second) // In virtual time, the retry could otherwise end at the same instant as the step.
		orFatal(api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: child}))(t)
		c.wantEnd(client, child, weirv1.RunState_RUN_STATE_SUCCEEDED)
		wantExplained(parent.Id, "'weir run retry 1 --step inner'")
		wantExplained(child, "'weir run retry 1 --step inner'")

		orFatal(api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: parent.Id, Step: "inner"}))(t)
		c.wantEnd(client, parent.Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
		wantExplained(parent.Id, "'weir run items 5 --step work --failed'")
	})
}

func TestLoopIsRetriedAfterItsItemSucceededSeparately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		api, ctx := client.Control(), t.Context()
		c.awaitSchedulable(client, 1)
		const spec = `{apiVersion: weir/v1, kind: Workflow, name: loop, steps: {
  work: {each: [5s], max_failures: 1, operator: command, with: {command: [sleep, "${each}"]}}}}`
		item := ""
		run := c.watch(client, c.submit(client, spec, nil).Id, func(update *weirv1.WatchRunResponse) {
			if rows := update.Run.Steps[0].Children.List; item == "" && len(rows) > 0 && rows[0].RunId != "" {
				item = rows[0].RunId
				orFatal(api.CancelRun(ctx, &weirv1.CancelRunRequest{Run: item}))(t)
			}
		})
		for _, id := range []string{item, run.Id} {
			orFatal(api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: id}))(t)
			run = c.wantEnd(client, id, weirv1.RunState_RUN_STATE_SUCCEEDED)
		}
		if row := run.Steps[0].Children.List[0]; row.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Errorf("the item is %v", row)
		}
	})
}
