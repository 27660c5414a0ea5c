package cluster_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestScheduleThatCannotStartRecordsAFailedRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		api, ctx := client.Control(), t.Context()
		c.awaitSchedulable(client, 1)
		// A schedule may refer to a dataset that does not exist yet if a new version of that dataset is one of its
		// triggers.
		const spec = `{apiVersion: weir/v1, kind: Workflow, name: nightly, start: [{cron: "0 3 * * *"}, {data: clicks}], steps: {
  check: {operator: check, with: {data: clicks@latest, expect: ["unique(id)"]}},
  report: {operator: command, when: failed, with: {command: [getenv, WHY], environment: {WHY: "run ${run.number}: ${failure.reason}"}}}}}`
		if _, err := api.PutSchedule(ctx, &weirv1.PutScheduleRequest{Run: &weirv1.SubmitRunRequest{SpecName: "nightly.yaml", Spec: spec}}); err != nil {
			t.Fatal(err)
		}
		lastRun := func(schedule string) *weirv1.Run {
			t.Helper()
			if _, err := api.ChangeSchedule(ctx, &weirv1.ChangeScheduleRequest{Name: schedule, Action: weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			listed, err := api.ListSchedules(ctx, &weirv1.ListSchedulesRequest{})
			if err != nil || listed.Schedules[0].RunId == "" || !strings.Contains(listed.Schedules[0].Problem, "clicks") {
				t.Fatalf("%v, %v", listed, err)
			}
			return c.wantEnd(client, listed.Schedules[0].RunId, weirv1.RunState_RUN_STATE_FAILED)
		}
		run := lastRun("nightly")
		got := run.Steps[1].Outputs["value"]
		if !strings.HasPrefix(got, `"run 1: nightly.yaml:2:`) || !strings.Contains(got, "clicks") || run.Failure.GetMessage() != run.StartError || len(run.Steps[0].Tasks) > 0 {
			t.Errorf("the handler got %s\n%s", got, describe(run))
		}

		_, err := api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: run.Id})
		wantRefused(t, err, codes.InvalidArgument, "never started")
		explanation, explainErr := api.ExplainRun(ctx, &weirv1.ExplainRunRequest{Run: run.Id})
		if explainErr != nil || len(explanation.Advice) != 1 || !strings.Contains(err.Error(), "'"+explanation.Advice[0].Command+"'") {
			t.Fatalf("%v, %v; retry: %v", explanation, explainErr, err)
		}
		advice := regexp.MustCompile(`^weir schedule trigger (\S+) --time (\S+)$`).FindStringSubmatch(explanation.Advice[0].Command)
		if repeated := lastRun(advice[1]); repeated.Number != 2 || advice[2] != run.LogicalTime.Time {
			t.Errorf("the suggested command started run %d for %s, want run 2 for %s", repeated.Number, advice[2], run.LogicalTime.Time)
		}
	})
}

// If the client cannot read a bucket, the input has no digests, so the step cache cannot detect changes to it.
func TestUnverifiedBucketBypassesTheCache(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		c.awaitSchedulable(client, 1)
		const spec = `{apiVersion: weir/v1, kind: Workflow, name: scan, inputs: {data: {type: file}}, steps: {
  read: {operator: command, cache: true, with: {command: [output, "{}", "${inputs.data}"]}},
  other: {operator: command, cache: true, with: {command: [output, "{}"]}}}}`
		const succeeded = weirv1.RunState_RUN_STATE_SUCCEEDED
		reused := func(run *weirv1.Run) string {
			return fmt.Sprint(run.Steps[0].ReusedFrom != "", run.Steps[1].ReusedFrom != "")
		}
		local := func() *weirv1.Run {
			return c.runToEnd(client, &weirv1.SubmitRunRequest{
				Spec: spec, OwnFolders: true, Inputs: map[string]string{"data": `"s3://open/a.csv"`},
				Files: []*weirv1.InputFile{{Path: "s3://open/a.csv", Sha256: "aa"}},
			}, succeeded)
		}
		unverified := map[string]string{"data": `"s3://closed/a.csv"`}
		first := local()
		var baseRun *weirv1.Run
		for range 2 {
			baseRun = c.runToEnd(client, &weirv1.SubmitRunRequest{Like: first.Id, Inputs: unverified}, succeeded)
			if reused(baseRun) != "false true" {
				t.Errorf("--from-run with another input: reused %s", reused(baseRun))
			}
		}
		if run := c.runToEnd(client, &weirv1.SubmitRunRequest{Like: baseRun.Id}, succeeded); reused(run) != "false true" {
			t.Errorf("--from-run with the same input: reused %s", reused(run))
		}
		for range 2 {
			run := local()
			if reused(run) != "true true" {
				t.Errorf("with digests: reused %s", reused(run))
			}
			if _, err := client.Control().RetryRun(t.Context(), &weirv1.RetryRunRequest{Run: run.Id, Inputs: unverified}); err != nil {
				t.Fatal(err)
			}
			run = c.wantEnd(client, run.Id, succeeded)
			if reused(run) != "false true" {
				t.Errorf("retry: reused %s", reused(run))
			}
		}
	})
}
