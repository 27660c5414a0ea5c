package activestate

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// Row is one kind of active state.
type Row struct {
	Name string
	// Operators and Entries name the operators and the kinds of log entries whose state the row exercises.
	Operators, Entries string
	// Start begins the work, and returns once it is in progress. An error is a refusal.
	Start func(w *World) error
	// Advance, if not nil, makes progress that an earlier backup does not have.
	Advance func(w *World)
	// Finish completes the work, and describes its outcome. That begins with Want, and does not depend on faults.
	Finish func(w *World) string
	Want   string
}

// Stateless lists the operators that run once and keep no state beyond that of any step, and the entries that only
// configure the cluster or record what has ended.
const Stateless = `compare predict check transform decision_threshold sql
	node_joined node_lost coordinators remove_coordinator trust change_node add_join_token machine_joined change_secrets change_access
	recovery reserve_numbers audit_backlog rejoin_node share_name queue_settings usage heads set_priority set_store_quota
	departure labels expiry log_run remove_version remove_runs remove_checkpoints runs_purged reuses hash_state`

const succeeded = "RUN_STATE_SUCCEEDED "

// Rows is the table.
var Rows = []Row{
	{
		Name: "training", Operators: "split train replicate evaluate export",
		Entries: `submit placements task_status task_joined delivery checkpoint training_failure scale damage copy late straggler footprint
			spikes replay warnings preempt retry cancel`,
		Start: func(w *World) error {
			return w.train(30, func(s *weirv1.Step) bool { return s.GetCheckpoint() != nil })
		},
		Advance: func(w *World) {
			w.await("later checkpoints", func() bool { return w.step("train").GetCheckpoint().GetVersion() >= 60 })
		},
		Finish: func(w *World) string { return w.result("train", "digest") }, Want: succeeded + `"`,
	},
	{
		Name: "fork", // The parent runs on, and would drop the checkpoint from which the fork starts.
		Start: func(w *World) error {
			if err := w.train(30, func(s *weirv1.Step) bool { return s.GetCheckpoint() != nil }); err != nil {
				return err
			}
			fork := &weirv1.ForkRequest{Run: w.run, At: 25, SkipSteps: []*weirv1.StepRange{{First: 26, Last: 28}}, SkipRecords: []uint64{3}}
			request := &weirv1.SubmitRunRequest{RequestId: rand.Text(), Fork: fork, Settings: map[string]string{"train.optimizer.rate": "0.01"}}
			return w.submit(request, "train", func(s *weirv1.Step) bool { return s.GetAssignment() != nil })
		},
		Advance: func(w *World) {
			w.await("later checkpoints", func() bool { return w.step("train").GetCheckpoint().GetVersion() >= 60 })
		},
		Finish: func(w *World) string { return w.result("train", "digest") }, Want: succeeded + `"`,
	},
	{
		Name: "stream", Entries: "append_segments end_stream add_version",
		Start: func(w *World) error {
			w.addClicks(0)
			return w.submit(spec("stream", `steps: {
				split: {operator: split, with: {data: "dataset:clicks", follow: true, label: click, categories: [ad]}},
				train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}, replicas: 1, batch: 20},
					resources: {cpu: 0.1, memory: 256MiB}}}`), "train", func(s *weirv1.Step) bool { return s.GetCheckpoint().GetVersion() == 3 })
		},
		Advance: func(w *World) { // A restore loses this version of the dataset, so only the checkpoint knows its segment.
			w.addClicks(1)
			w.await("the second segment", func() bool { return w.step("train").GetCheckpoint().GetVersion() == 6 })
		},
		Finish: func(w *World) string {
			w.addClicks(2)
			must(w.API.EndStream(w.T.Context(), &weirv1.EndStreamRequest{Run: w.run}))(w)
			return w.result("train", "segments") + w.result("train", "digest")
		},
		Want: succeeded + "3",
	},
	{
		Name: "gang", Operators: "command", Entries: "change_jobs",
		Start: func(w *World) error {
			return w.submit(spec("gang", `steps: {gang: {operator: command, restarts: 3, resources: {cpu: 0.1}, with: {command: [sleep, 4s], processes: 2}}}`),
				"gang", func(s *weirv1.Step) bool { return s.GetState() == weirv1.StepState_STEP_STATE_RUNNING })
		},
		Finish: func(w *World) string { return w.result("gang", "") }, Want: succeeded,
	},
	{
		Name: "loop", Entries: "child_runs change_loop tick",
		Start: func(w *World) error {
			request := spec("loop", `inputs: {items: {type: list}}, steps: {loop: {each: "${inputs.items}", steps: {
				work: {operator: command, when: each.n == 300 or each.n == 1000, restarts: 1, resources: {cpu: 0.1}, with: {command: [sleep, 4s]}}}}}`)
			items := make([]string, 1001)
			for i := range items {
				items[i] = fmt.Sprintf(`{"n": %d}`, i)
			}
			request.Inputs = map[string]string{"items": "[" + strings.Join(items, ",") + "]"}
			return w.submit(request, "loop", func(s *weirv1.Step) bool { return s.GetChildren().GetPages().GetCursor() > 300 })
		},
		Advance: func(w *World) {
			w.await("the last page", func() bool { return w.step("loop").GetChildren().GetPages().GetCursor() > 1000 })
		},
		Finish: func(w *World) string { return w.result("loop", "") }, Want: succeeded,
	},
	{
		Name: "search", Entries: "update_search",
		Start: func(w *World) error {
			return w.submit(spec("search",
				`steps: {trial: {each: {x: 0.0..1.0}, search: {sampler: tpe, samples: 4}, at_most: 1, best: lowest score.loss, steps: {
				wait: {operator: command, restarts: 1, resources: {cpu: 0.1}, with: {command: [sleep, 1s]}},
				score: {operator: command, restarts: 1, resources: {cpu: 0.1}, with: {command: [`+w.Output+`, '{"loss": ${each.x}}']}}}}}`),
				"trial", hasSucceeded(1))
		},
		Advance: func(w *World) { w.await("another trial", func() bool { return hasSucceeded(2)(w.step("trial")) }) },
		Finish: func(w *World) string {
			outcome := w.result("trial", "")
			for _, trial := range w.step("trial").GetChildren().GetList() {
				outcome += fmt.Sprint(trial.Each, trial.State, trial.Reason)
			}
			return outcome
		},
		Want: succeeded,
	},
	{
		Name: "backfill", Entries: "put_schedule change_schedule schedule_instant schedule_failure schedule_owner change_backfill",
		Start: func(w *World) error {
			request := spec("yearly",
				`start: [{cron: "0 12 29 2 *"}], steps: {work: {operator: command, restarts: 1, resources: {cpu: 0.1}, with: {command: [sleep, 1s]}}}`)
			must(w.API.PutSchedule(w.T.Context(), &weirv1.PutScheduleRequest{RequestId: rand.Text(), Run: request}))(w)
			return w.backfill(func(b *weirv1.Backfill) bool { return b.Succeeded > 0 })
		},
		Advance: func(w *World) { w.await("another interval", func() bool { return w.progress().Succeeded > 1 }) },
		Finish: func(w *World) (outcome string) {
			w.await("the backfill", func() bool { return w.progress().EndedAt != nil })
			must(0, w.backfill(func(b *weirv1.Backfill) bool { return b.EndedAt != nil }))(w) // A restore stops a backfill.
			for _, row := range must(w.API.ListIntervals(w.T.Context(), &weirv1.ListIntervalsRequest{Name: "yearly", To: "1999-01-01"}))(w).Intervals {
				outcome += fmt.Sprint(row.State, " ", row.Runs, " ")
			}
			return outcome
		},
		Want: strings.Repeat(succeeded+"1 ", 4),
	},
	{
		Name: "approval", Operators: "approve alias", Entries: "decide_approval set_alias",
		Start: func(w *World) error {
			return w.submit(spec("gated", `steps: {review: {operator: approve}, ship: {operator: command, after: [review], with: {command: [sleep, 0s]}}}`),
				"review", workflow.AwaitsApproval)
		},
		Advance: func(w *World) {
			must(w.API.DecideApproval(w.T.Context(), &weirv1.DecideApprovalRequest{Run: w.run, Decision: weirv1.Decision_DECISION_REJECT}))(w)
		},
		Finish: func(w *World) string { return w.result("review", "") + w.step("review").Approval.User }, Want: "RUN_STATE_FAILED ",
	},
	{
		Name: "turns", Entries: "start_turn", // The first day waits for an approval, and the second one for its turn.
		Start: func(w *World) error {
			if err := w.continueClicks(0, "{operator: approve}", workflow.AwaitsApproval); err != nil {
				return err
			}
			w.first = w.run
			return w.continueClicks(1, "{operator: command, with: {command: [sleep, 0s]}}", func(s *weirv1.Step) bool { return s != nil })
		},
		Finish: func(w *World) string {
			must(w.API.DecideApproval(w.T.Context(), &weirv1.DecideApprovalRequest{Run: w.first, Decision: weirv1.Decision_DECISION_APPROVE}))(w)
			return w.result("train", "digest")
		},
		Want: succeeded + `"`,
	},
	{
		Name: "rollout", Operators: "deploy", Entries: "deploys change_deployments scale_deployments served pool_size reservation delete_deployment",
		Start: func(w *World) error {
			if err := w.deploy(1, "", isServing); err != nil {
				return err
			}
			return w.deploy(2, `, "traffic": 0.5`, func(d *weirv1.Deployment) bool { return d.GetTrial().GetReady() })
		},
		Finish: func(w *World) string {
			promote := &weirv1.ChangeDeploymentRequest{RequestId: rand.Text(), Name: "clicks", Action: weirv1.DeploymentAction_DEPLOYMENT_ACTION_PROMOTE}
			must(w.API.ChangeDeployment(w.T.Context(), promote))(w)
			w.await("the promotion", func() bool { d := w.show().GetDeployment(); return d.GetTrial() == nil && isServing(d) })
			return fmt.Sprint("version ", w.show().Deployment.Version)
		},
		Want: "version 2",
	},
	{
		Name: "labels",
		Start: func(w *World) error {
			err := w.deploy(1, `, "log": 1, "labels": {"click": {"window": "2s", "otherwise": 0}}`, isServing)
			if err == nil {
				w.Serve(w.show().Deployment, "first", true)
			}
			return err
		},
		Advance: func(w *World) {
			w.await("the first label", func() bool { return w.show().GetLabels().GetRecords() == 1 })
			w.Serve(w.show().Deployment, "second", false)
		},
		Finish: func(w *World) string {
			w.await("the deployment", func() bool { return isServing(w.show().GetDeployment()) })
			w.Serve(w.show().Deployment, "third", true)
			w.await("all labels", func() bool { return w.show().GetLabels().GetRecords() >= 3 })
			s := w.show().Labels
			return fmt.Sprintf("%d records, %d of %d clicks", s.Records, s.Matched, s.Received)
		},
		Want: "3 records, 2 of 2 clicks",
	},
	{
		Name: "notification", Entries: "notify",
		Start: func(w *World) error {
			must(w.Admin.PutDestination(w.T.Context(), &weirv1.PutDestinationRequest{Name: "oncall", Url: w.Webhook}))(w)
			return w.submit(spec("noisy", `notify: [{to: oncall, events: [success]}], steps: {work: {operator: command, with: {command: [sleep, 0s]}}}`),
				"work", func(*weirv1.Step) bool { return false })
		},
		Finish: func(w *World) string {
			count := func(state string) uint64 {
				return uint64(must(w.API.ListNotifications(w.T.Context(), &weirv1.ListNotificationsRequest{State: state}))(w).Total)
			}
			w.Listen()
			w.await("the delivery", func() bool { return count("pending") == 0 })
			return fmt.Sprint(count("delivered"), " delivered")
		},
		Want: "1 delivered",
	},
}

func isServing(d *weirv1.Deployment) bool { return d.GetVersion() > 0 && d.GetNext() == nil }

// hasSucceeded returns a condition that holds once n child runs of a step have succeeded.
func hasSucceeded(n int) func(*weirv1.Step) bool {
	return func(s *weirv1.Step) bool {
		isUnfinished := func(c *weirv1.Child) bool { return c.State != weirv1.RunState_RUN_STATE_SUCCEEDED }
		return len(slices.DeleteFunc(s.GetChildren().GetList(), isUnfinished)) >= n
	}
}

// backfill starts a backfill of four leap days, and waits for a condition.
func (w *World) backfill(holds func(*weirv1.Backfill) bool) error {
	_, err := w.API.StartBackfill(w.T.Context(), &weirv1.StartBackfillRequest{RequestId: rand.Text(), Name: "yearly", From: "1984-01-01", To: "1999-01-01"})
	if err == nil {
		w.await("the backfill", func() bool { return holds(w.progress()) })
	}
	return err
}

func (w *World) progress() *weirv1.Backfill {
	return must(w.API.ListSchedules(w.T.Context(), &weirv1.ListSchedulesRequest{Name: "yearly"}))(w).Schedules[0].Backfill
}
