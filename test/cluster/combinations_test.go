package cluster_test

import (
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
)

// The tests in this file cover workflow features where they meet.

// tolerantSpec has a loop whose only item fails if it is rejected.
const tolerantSpec = `{apiVersion: weir/v1, kind: Workflow, name: tolerant, steps: {
  work: {each: [1], max_failures: 1, operator: approve}}, outputs: {failed: "${steps.work.failures.count}"}}`

func TestRetryOfAReusedLoopLeavesTheItemsOfTheSourceRunAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		api, ctx := client.Control(), t.Context()
		c.awaitSchedulable(client, 1)
		spec := edit.First(tolerantSpec, "operator: approve", "operator: command, with: {command: [fail, no]}")
		source := c.wantEnd(client, c.submit(client, spec, nil).Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
		run := orFatal(api.SubmitRun(ctx, &weirv1.SubmitRunRequest{RequestId: rand.Text(), Like: source.Id}))(t).Run
		orFatal(api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: run.Id}))(t)
		if item := source.Steps[0].Children.List[0]; run.Steps[0].ReusedFrom == "" || run.Steps[0].Children.List[0].RunId != item.RunId {
			t.Fatalf("the loop was not reused: %s", describe(run))
		}
		time.Sleep(time.Second)
		if item := fetchTrial(t, client, source.Steps[0].Children.List[0]); item.Steps[0].Attempt != 1 {
			t.Fatalf("the item of the source run has made %d attempts", item.Steps[0].Attempt)
		}
		c.wantEnd(client, run.Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
	})
}

// The index of the item is not its position in the loop's window. The team is not the default one.
func TestReproduceReplaysASearchInALargeLoop(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	const spec = `{apiVersion: weir/v1, kind: Workflow, name: nested, steps: {outer: {each: 0..1000, steps: {trial: {
  when: each == 500, each: {x: 0.0..1.0}, search: {sampler: tpe, samples: 20, prune: {metric: lowest loss}}, best: lowest loss,
  operator: command, with: {command: [learn, "${each.x}"]}}}}}}`
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		admin, ctx := c.client(secret).Control(), t.Context()
		orFatal(admin.ChangeTeam(ctx, &weirv1.ChangeTeamRequest{Team: "vision"}))(t)
		client := c.client(orFatal(admin.CreateToken(ctx, &weirv1.CreateTokenRequest{Person: "anna", Team: "vision", Right: weirv1.Right_RIGHT_SUBMITTER}))(t).Token)
		trialsOf := func(id string) string {
			c.wantEnd(client, id, weirv1.RunState_RUN_STATE_SUCCEEDED)
			item := orFatal(client.Control().ListLoopItems(ctx, &weirv1.ListLoopItemsRequest{Run: id, Start: 500, Limit: 1}))(t).Items[0]
			return describeTrials(fetchTrial(t, client, item).Steps[0].Children)
		}
		original := c.submit(client, spec, nil)
		want := trialsOf(original.Id)
		again := orFatal(client.Control().SubmitRun(ctx, &weirv1.SubmitRunRequest{RequestId: rand.Text(), Like: original.Id, Anew: true}))(t).Run
		if got := trialsOf(again.Id); got != want {
			t.Errorf("reproduction:\n%s\noriginal:\n%s", got, want)
		}
	})
}

func TestScheduleNeedsTheRoleOfARegisteredWorkflow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		anna, ben := c.clientWithRole("anna", weirv1.Right_RIGHT_OPERATOR), c.clientWithRole("ben", weirv1.Right_RIGHT_SUBMITTER)
		api, ctx := anna.Control(), t.Context()
		orFatal(api.AddVersion(ctx, &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "workflow", Name: "release", Value: `{"spec": "{apiVersion: weir/v1, kind: Workflow, name: release, steps: {` +
			`pick: {operator: command, with: {command: [pick]}}, promote: {operator: alias, with: {data: \"orders@${steps.pick.version}\", alias: checked}}}}"}`}}))(t)
		const spec = `{apiVersion: weir/v1, kind: Workflow, name: nightly, start: [{cron: "0 3 * * *"}], steps: {release: {operator: release@1}}}`
		s := orFatal(api.PutSchedule(ctx, &weirv1.PutScheduleRequest{Run: &weirv1.SubmitRunRequest{Spec: spec, SpecName: "nightly.yaml"}}))(t).Schedule
		if s.Authority.Role != weirv1.Right_RIGHT_OPERATOR {
			t.Errorf("the schedule runs with the role %v", s.Authority.Role)
		}
		_, err := ben.Control().ChangeSchedule(ctx, &weirv1.ChangeScheduleRequest{Name: "nightly", Action: weirv1.ScheduleAction_SCHEDULE_ACTION_TAKE_OVER})
		wantRefused(t, err, codes.PermissionDenied, "operator")
	})
}
