package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/workflow"
)

const (
	approve = weirv1.Decision_DECISION_APPROVE
	reject  = weirv1.Decision_DECISION_REJECT
)

// gatedSpec has a step that requires an approval. gate holds further fields of the approve step.
func gatedSpec(gate string) string {
	return `{apiVersion: weir/v1, kind: Workflow, name: gated, inputs: {target: {type: string, default: staging}}, steps: {
  score: {operator: command, with: {command: [output, '{"auc": 0.75, "note": "a\u001b[2Jb"}']}},
  review: {operator: approve, after: [score], ` + gate + `},
  ship: {operator: command, with: {command: [getenv, BY], environment: {BY: "${steps.review.user} ${steps.review.comment} ${inputs.target}"}}}}}`
}

// clientWithRole returns the client of a new member of the default team.
func (c *cluster) clientWithRole(user string, role weirv1.Right) *control.Client {
	request := &weirv1.CreateTokenRequest{Person: user, Team: "default", Right: role}
	return c.client(orFatal(c.client(secret).Control().CreateToken(c.t.Context(), request))(c.t).Token)
}

// awaitApprovals watches a run until it reports a pending approval, and returns those of the run and its child runs.
func (c *cluster) awaitApprovals(client *control.Client, run *weirv1.Run) []*weirv1.StepApproval {
	c.t.Helper()
	stream := orFatal(client.Control().WatchRun(c.t.Context(), &weirv1.WatchRunRequest{Run: run.Id}))(c.t)
	for !slices.ContainsFunc(orFatal(stream.Recv())(c.t).Run.Steps, func(s *weirv1.Step) bool { return strings.Contains(s.Reason, "weir run approve") }) {
	}
	time.Sleep(time.Second) // Other child runs reach their approvals.
	return orFatal(client.Control().ListApprovals(c.t.Context(), &weirv1.ListApprovalsRequest{Run: run.Id}))(c.t).Approvals
}

func (c *cluster) decide(client *control.Client, run *weirv1.Run, decision weirv1.Decision, comment string) error {
	_, err := client.Control().DecideApproval(c.t.Context(), &weirv1.DecideApprovalRequest{Run: run.Id, Decision: decision, Comment: comment})
	return err
}

func TestApprovalSurvivesALeaderChangeAndIsAudited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startNode("n1")
		admin, ctx := c.client(secret), t.Context()
		c.awaitSchedulable(admin, 1)
		anna, ben := c.clientWithRole("anna", weirv1.Right_RIGHT_OPERATOR), c.clientWithRole("ben", weirv1.Right_RIGHT_OPERATOR)
		carl := c.clientWithRole("carl", weirv1.Right_RIGHT_SUBMITTER)
		run := c.submit(anna, gatedSpec(`with: {message: "AUC ${steps.score.auc} ${steps.score.note}", self_approval: false}`), nil)
		pending := c.awaitApprovals(anna, run)
		if len(pending) != 1 || pending[0].Approval.Message != "AUC 0.75 a[2Jb" || pending[0].CannotApprove == "" || pending[0].CannotReject != "" {
			t.Fatalf("pending: %v", pending)
		}
		if node := orFatal(admin.Control().ListNodes(ctx, &weirv1.ListNodesRequest{}))(t).Nodes[0]; node.Tasks != 0 {
			t.Errorf("the waiting run has %d tasks", node.Tasks)
		}
		advice := orFatal(anna.Control().ExplainRun(ctx, &weirv1.ExplainRunRequest{Run: run.Id}))(t).Advice
		if advice[0].Command != "weir run approve 1 --step review" {
			t.Errorf("advice: %v", advice)
		}
		wantRefused(t, c.decide(anna, run, approve, ""), codes.PermissionDenied, "self-approval")
		wantRefused(t, c.decide(admin, run, approve, ""), codes.PermissionDenied, "cluster secret")
		wantRefused(t, c.decide(carl, run, reject, ""), codes.PermissionDenied, "role operator")
		wantRefused(t, c.decide(ben, run, 0, ""), codes.InvalidArgument, "decision")
		wantRefused(t, c.decide(ben, run, approve, strings.Repeat("x", workflow.MaxApprovalComment+1)), codes.InvalidArgument, "comment")

		c.stop(c.leader())
		request := &weirv1.DecideApprovalRequest{RequestId: "once", Run: "1", Decision: approve, Comment: "fine"}
		for range 2 {
			if got := orFatal(ben.Control().DecideApproval(ctx, request))(t).Approval; got.Approval.User != "ben" {
				t.Errorf("decided: %v", got)
			}
		}
		wantRefused(t, c.decide(anna, run, reject, ""), codes.FailedPrecondition, "already approved by ben")
		run = c.wantEnd(anna, run.Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
		if run.Steps[2].Outputs["value"] != `"ben fine staging"` {
			t.Error(describe(run), run.Steps[2].Outputs)
		}
		records := orFatal(admin.Control().ReadAudit(ctx, &weirv1.ReadAuditRequest{Person: "ben"}))(t).Records
		if !slices.ContainsFunc(records, func(r *weirv1.AuditRecord) bool { return r.Subject == `run 1, step review, approve, comment "fine"` }) {
			t.Errorf("audit log: %v", records)
		}

		// A user who changes the run becomes one of its authors.
		orFatal(ben.Control().RetryRun(ctx, &weirv1.RetryRunRequest{Run: run.Id, Inputs: map[string]string{"target": `"production"`}}))(t)
		c.awaitApprovals(ben, run)
		wantRefused(t, c.decide(ben, run, approve, ""), codes.PermissionDenied, "self-approval")
	})
}

func TestApprovalIsRequestedForEveryExecution(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		c.awaitSchedulable(c.client(secret), 1)
		anna, ben := c.clientWithRole("anna", weirv1.Right_RIGHT_SUBMITTER), c.clientWithRole("ben", weirv1.Right_RIGHT_SUBMITTER)
		api, ctx := anna.Control(), t.Context()
		run := c.submit(anna, gatedSpec("timeout: 1m, with: {role: submitter}"), nil)
		wantFailure := func(text string) {
			t.Helper()
			run = c.wantEnd(anna, run.Id, weirv1.RunState_RUN_STATE_FAILED)
			if !strings.Contains(run.Failure.Message, text) || run.Steps[2].Attempt > 0 {
				t.Errorf("want %q: %s", text, describe(run))
			}
			orFatal(api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: run.Id}))(t)
		}
		wantFailure("timeout")
		c.awaitApprovals(anna, run)
		orFatal(0, c.decide(ben, run, reject, "not\nnow"))(t)
		wantFailure("rejected by ben: not now")
		_, err := ben.Control().DecideApproval(ctx, &weirv1.DecideApprovalRequest{Run: run.Id, Decision: approve, Attempt: 2})
		wantRefused(t, err, codes.FailedPrecondition, "new request in attempt 3")
		orFatal(0, c.decide(anna, run, approve, ""))(t)
		c.wantEnd(anna, run.Id, weirv1.RunState_RUN_STATE_SUCCEEDED)

		for _, request := range []*weirv1.SubmitRunRequest{{Like: run.Id}, {Like: run.Id, Anew: true}} {
			again := orFatal(api.SubmitRun(ctx, request))(t).Run
			c.awaitApprovals(anna, again)
			orFatal(api.CancelRun(ctx, &weirv1.CancelRunRequest{Run: again.Id}))(t)
			wantRefused(t, c.decide(ben, again, approve, ""), codes.FailedPrecondition, "cancelled")
		}
		orFatal(api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: run.Id, Step: "ship"}))(t)
		c.awaitApprovals(anna, run)
	})
}

func TestEachChildRunHasItsOwnApproval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSharingCluster(t)
		s.awaitSchedulable(s.admin, 1)
		run := s.submit(s.vision, `{apiVersion: weir/v1, kind: Workflow, name: regions, steps: {
  region: {each: [eu, us], steps: {
    build: {operator: command, with: {command: [output, "{}"]}},
    review: {operator: approve, after: [build], with: {message: "Release in ${each}?"}}}}}}`, nil)
		pending := s.awaitApprovals(s.vision, run)
		if len(pending) != 2 || pending[1].Approval.Message != "Release in us?" || pending[1].RootRun != run.Number {
			t.Fatalf("pending: %v", pending)
		}
		if others := orFatal(s.speech.Control().ListApprovals(t.Context(), &weirv1.ListApprovalsRequest{}))(t); others.Total != 0 {
			t.Errorf("another team sees %v", others)
		}
		wantRefused(t, s.decide(s.speech, run, approve, ""), codes.NotFound, "")
		wantRefused(t, s.decide(s.vision, run, approve, ""), codes.FailedPrecondition, "2 --step review or 3 --step review")
		orFatal(0, s.decide(s.vision, &weirv1.Run{Id: pending[0].RunId}, approve, ""))(t)
		orFatal(0, s.decide(s.vision, run, approve, ""))(t)
		s.wantEnd(s.vision, run.Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
		s.awaitApprovals(s.vision, orFatal(s.vision.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{Like: run.Id}))(t).Run)
	})
}

func TestAliasStepMovesADatasetAlias(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSharingCluster(t)
		s.awaitSchedulable(s.admin, 1)
		s.add("data", "clicks", s.table(10))
		s.add("data", "clicks", s.table(20))
		s.share("data", "clicks", true)
		spec := func(data string) string {
			return fmt.Sprintf(`{apiVersion: weir/v1, kind: Workflow, name: publish, inputs: {data: {type: file, default: clicks@1}}, steps: {
  load: {operator: command, with: {command: [output, '{"version": 2}']}},
  inner: {steps: {publish: {operator: alias, with: {data: %q, alias: checked}}}}},
  outputs: {version: "${steps.inner.publish.version}", previous: "${steps.inner.publish.previous}"}}`, data)
		}
		for _, test := range [][2]string{{"clicks@latest", "0 2"}, {"${inputs.data}", "2 1"}, {"clicks@${steps.load.version}", "1 2"}} {
			run := s.wantEnd(s.vision, s.submit(s.vision, spec(test[0]), nil).Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
			if got := run.Outputs["previous"] + " " + run.Outputs["version"]; got != test[1] {
				t.Errorf("%s: previous and new version %s, want %s", test[0], got, test[1])
			}
		}
		if run := s.wantEnd(s.speech, s.submit(s.speech, spec("clicks@1"), nil).Id, weirv1.RunState_RUN_STATE_FAILED); !strings.Contains(run.Failure.Message, "read-only") {
			t.Error(describe(run))
		}
		submitter := s.clientWithRole("carl", weirv1.Right_RIGHT_SUBMITTER)
		_, err := submitter.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{Spec: spec("clicks@1")})
		wantRefused(t, err, codes.PermissionDenied, "step inner/publish moves an alias")
	})
}
