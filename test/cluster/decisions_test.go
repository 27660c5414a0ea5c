package cluster_test

import (
	"crypto/rand"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestUserWhoStartsAScheduleCannotApproveItsRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNightly(t, 1, `start: [{cron: "0 3 * * *"}], `+quickStep)
		spec := notifyingSpec("gated", `start: [{run: nightly}]`, "review: {operator: approve, with: {self_approval: false}}")
		orFatal(n.api.PutSchedule(t.Context(), &weirv1.PutScheduleRequest{Run: &weirv1.SubmitRunRequest{SpecName: "a.yaml", Spec: spec}}))(t)
		anna, ben := n.clientWithRole("anna", weirv1.Right_RIGHT_OPERATOR), n.clientWithRole("ben", weirv1.Right_RIGHT_OPERATOR)
		for _, name := range []string{"gated", "nightly", ""} {
			if name == "" {
				orFatal(anna.Control().StartBackfill(t.Context(), &weirv1.StartBackfillRequest{RequestId: rand.Text(), Name: "nightly", From: "1999-12-31"}))(t)
			} else {
				orFatal(anna.Control().ChangeSchedule(t.Context(), &weirv1.ChangeScheduleRequest{Name: name, Action: weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER, User: "ben"}))(t)
			}
			time.Sleep(5 * time.Second)
			last := &weirv1.Run{Id: "last"}
			wantRefused(t, n.decide(anna, last, approve, ""), codes.PermissionDenied, "self-approval")
			orFatal(0, n.decide(ben, last, approve, ""))(t)
		}
	})
}

const nestedGateSteps = `before: {operator: command, with: {command: [sleep, 5s]}}
  gate: {after: [before], steps: {inner: {steps: {review: {operator: approve, when: inputs.ask}, log: {operator: command, with: {command: [sleep, 0s]}}}}}}
  between: {operator: command, after: [gate], with: {command: [sleep, 0s]}}
  ship: {operator: command, after: [between, before], with: {command: [sleep, 0s]}}`

func TestSkippedNestedApprovalSkipsTheStepsAfterIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		run := c.watch(client, c.submit(client, notifyingSpec("gated", "inputs: {ask: {type: boolean, default: false}}", nestedGateSteps), nil).Id, nil)
		for _, step := range run.Steps[2:] {
			if step.State != weirv1.StepState_STEP_STATE_SKIPPED || !strings.Contains(step.Reason, "approval inside step gate") {
				t.Errorf("step %s: %v, %s", step.Name, step.State, step.Reason)
			}
		}
	})
}

func TestScheduledRunReportsTheStepsBehindASkippedNestedApproval(t *testing.T) {
	t.Parallel()
	const (
		work    = `{operator: command, with: {command: [sleep, 0s]}`
		review  = `review: {operator: approve, when: 1 > 2}`
		gate    = `gate: {steps: {` + review + `, log: ` + work + `}}}`
		later   = `, ship: ` + work + `, after: [gate]}, tell: ` + work + `, after: [ship]}, alert: ` + work + `, after: [gate], when: failed}`
		warning = " skipped ship, tell, because an approval inside step gate was skipped; to run what follows gate, remove the approval's condition, " +
			"or move the approval to a step that only the guarded steps depend on"
	)
	synctest.Test(t, func(t *testing.T) {
		const start = `start: [{cron: "0 3 * * *"}], `
		n := newNightly(t, 1, start+quickStep)
		for _, test := range []struct{ name, steps, want string }{
			{"later steps", gate + later, "Run 1" + warning + "; then update the schedule with 'weir schedule add FILE', and repeat its intervals with a backfill and --rerun"},
			{"later steps in a child run", `outer: {steps: {` + gate + later + `}}`, "In step outer, run 4" + warning},
			{"no later steps", gate, ""},
			{"the approval is moved out", review + `, gate: {steps: {log: ` + work + `}}}` + later, ""},
		} {
			n.put(start + "steps: {" + test.steps + "}")
			n.change(weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER, "")
			synctest.Wait()
			run := n.watch(n.client, "last", nil)
			got := orFatal(n.api.ExplainRun(t.Context(), &weirv1.ExplainRunRequest{Run: run.Id}))(t).Sentence
			if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || !strings.Contains(got, test.want) || strings.Contains(got, "approval") != (test.want != "") {
				t.Errorf("%s: %v, %q, want %q", test.name, run.State, got, test.want)
			}
		}
	})
}

// The row "approval" of TestActiveState has a backup in which the approval is pending.
func TestRestoreDoesNotAskAgainForARejectedApproval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 1)
		d.startNode("n1")
		run := d.submit(d.admin, notifyingSpec("gated", "inputs: {ask: {type: boolean, default: true}}", nestedGateSteps), nil)
		file := d.backUp()
		d.awaitApprovals(d.admin, run)
		orFatal(0, d.decide(d.admin, run, reject, "no"))(t)
		d.destroy()
		if restored := d.restore(file); len(restored.Revoked) != 1 || d.watch(d.admin, run.Id, nil).State != weirv1.RunState_RUN_STATE_CANCELLED {
			t.Errorf("revoked: %q", restored.Revoked)
		}
	})
}
