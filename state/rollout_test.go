package state_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow/wording"
)

// priceCluster returns a cluster that serves version 1 of the model price, and has registered versions 1 to 3.
func priceCluster(t *testing.T) *log {
	t.Helper()
	return priceClusterAt(t, newLog().format)
}

func priceClusterAt(t *testing.T, format uint32) *log {
	t.Helper()
	l := newLog()
	l.format = format
	l.mustApply(t, nodeJoined("n1"))
	for i := 1; i <= 3; i++ {
		id := fmt.Sprintf("R%d", i)
		l.mustApply(t, submit(id, exportStep()))
		ids := l.start(t)
		exported := fmt.Sprintf(`{"name":"price","prefix":"models/price/%d","digest":"d%d"}`, i, i)
		l.mustApply(t, outputs(ids[len(ids)-1], map[string]string{"model": exported}))
	}
	l.mustApply(t, deployEntry("", deployVersion(1, "")))
	l.serve(t, 1)
	return l
}

// deployVersion returns the leader's request to deploy a version of price. extra holds further JSON settings.
func deployVersion(version int, extra string) *weirv1.Deploying {
	return &weirv1.Deploying{
		Config:   fmt.Sprintf(`{"model":{"name":"price","version":%d,"prefix":"models/price/%[1]d","digest":"d%[1]d"},"replicas":1%s}`, version, extra),
		Compared: "d1", Secret: []byte("s"),
	}
}

func deployEntry(compared string, requests ...*weirv1.Deploying) *weirv1.Entry {
	for _, w := range requests {
		if compared != "" {
			w.Compared = compared
		}
	}
	return &weirv1.Entry{Command: &weirv1.Entry_Deploys{Deploys: &weirv1.Deploys{Deployments: requests, User: "ann"}}}
}

// serve reports that enough processes have loaded a version.
func (l *log) serve(t *testing.T, version uint64) { l.mustApply(t, servedEntry(version, "")) }

func servedEntry(version uint64, problem string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Served{Served: &weirv1.Servings{Outcomes: []*weirv1.Serving{
		{Deployment: "price", Version: version, Digest: fmt.Sprintf("d%d", version), Error: problem},
	}}}}
}

func deploymentAction(action weirv1.DeploymentAction, mutate func(*weirv1.ChangeDeploymentRequest)) *weirv1.Entry {
	request := &weirv1.ChangeDeploymentRequest{Name: "price", Action: action}
	if mutate != nil {
		mutate(request)
	}
	return &weirv1.Entry{Command: &weirv1.Entry_ChangeDeployments{ChangeDeployments: &weirv1.DeploymentChanges{Changes: []*weirv1.ChangeDeploymentRequest{request}}}}
}

const (
	promote  = weirv1.DeploymentAction_DEPLOYMENT_ACTION_PROMOTE
	rollback = weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK
	setShare = weirv1.DeploymentAction_DEPLOYMENT_ACTION_TRAFFIC
)

// want checks the served versions, written as "1" or "1 and 10 % of 2".
func (l *log) want(t *testing.T, want string) *weirv1.Deployment {
	t.Helper()
	d, err := stateview.FindDeployment(l.Machine, "price")
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(d.Version)
	if d.Trial.GetReady() {
		got += fmt.Sprintf(" and %v %% of %d", float64(d.Trial.Share)/100, d.Trial.Version.Version)
	}
	if got != want {
		t.Fatalf("serving %s, want %s: %v", got, want, d.Notes)
	}
	return d
}

func TestCandidateGetsTrafficOnceLoaded(t *testing.T) {
	l := priceCluster(t)
	l.mustApply(t, deployEntry("", deployVersion(2, `,"traffic":0.1`)))
	l.want(t, "1")
	l.serve(t, 2)
	l.want(t, "1 and 10 % of 2")
	l.mustApply(t, deploymentAction(setShare, func(r *weirv1.ChangeDeploymentRequest) { r.Share = 0.25 }))
	l.want(t, "1 and 25 % of 2")
	l.mustApply(t, deploymentAction(promote, nil))
	l.serve(t, 2)
	d := l.want(t, "2")
	if last := d.Notes[len(d.Notes)-1]; last.What != "serving" || !wording.Promoted.In(last.Text) {
		t.Errorf("its history ends with %v", last)
	}
	l.mustApply(t, deploymentAction(rollback, nil))
	l.serve(t, 1)
	l.want(t, "1")
	if result := l.apply(deploymentAction(rollback, nil)); !errors.Is(result.Err, rules.ErrInvalid) {
		t.Errorf("rollback from the first version: got %v, want ErrInvalid", result.Err)
	}
}

// Rollbacks visit all previous versions in reverse order, including a version that was deployed twice.
func TestRollbackVisitsVersionsInReverseOrder(t *testing.T) {
	l := priceCluster(t)
	for _, step := range []struct{ from, to int }{{1, 2}, {2, 1}, {1, 3}} {
		l.mustApply(t, deployEntry(fmt.Sprintf("d%d", step.from), deployVersion(step.to, "")))
		l.serve(t, uint64(step.to))
	}
	for _, version := range []uint64{1, 2, 1} {
		l.mustApply(t, deploymentAction(rollback, nil))
		l.serve(t, version)
		l.want(t, fmt.Sprint(version))
	}
}

func TestRolloutIsRolledBack(t *testing.T) {
	l := priceCluster(t)
	l.mustApply(t, deployEntry("", deployVersion(2, `,"canary":{}`)))
	l.serve(t, 2)
	d := l.want(t, "1 and 1 % of 2")
	// A decision for a different traffic share is stale.
	stale := deploymentAction(rollback, func(r *weirv1.ChangeDeploymentRequest) { r.Trial, r.TrialShare = d.Trial.Id, 5000 })
	if result := l.apply(stale); !errors.Is(result.Err, rules.ErrStale) {
		t.Errorf("stale decision: got %v, want ErrStale", result.Err)
	}
	l.mustApply(t, deploymentAction(rollback, func(r *weirv1.ChangeDeploymentRequest) { r.Trial, r.TrialShare, r.Reason = d.Trial.Id, 100, "5 % fail" }))
	d = l.want(t, "1")
	if last := d.Notes[len(d.Notes)-1]; last.What != "taken back" || last.Text != "5 % fail" || last.Version != 2 {
		t.Errorf("its history ends with %v", last)
	}
}

// A note without a user means that the coordinators decided.
func TestHistoryNamesWhoEndedARollout(t *testing.T) {
	for format, want := range map[uint32]string{6: "", 7: "bob"} {
		l := priceClusterAt(t, format)
		l.mustApply(t, deployEntry("", deployVersion(2, `,"traffic":0.1`)))
		l.serve(t, 2)
		entry := deploymentAction(rollback, nil)
		entry.GetChangeDeployments().User = "bob"
		l.mustApply(t, entry)
		notes := l.want(t, "1").Notes
		if last := notes[len(notes)-1]; last.What != "taken back" || last.User != want {
			t.Errorf("format %d: its history ends with %v", format, last)
		}
	}
}

func TestVersionThatCannotBeLoadedChangesNothing(t *testing.T) {
	for _, extra := range []string{"", `,"traffic":0.5`, `,"shadow":1`} {
		l := priceCluster(t)
		l.mustApply(t, deployEntry("", deployVersion(2, extra)))
		l.mustApply(t, servedEntry(2, "it is damaged"))
		d := l.want(t, "1")
		if last := d.Notes[len(d.Notes)-1]; last.What != "failed" || last.Text != "it is damaged" || last.User != "ann" {
			t.Errorf("%s: the history ends with %v", extra, last)
		}
	}
}

// Concurrent deploys of the same version all complete.
func TestIdenticalDeploysCompleteTogether(t *testing.T) {
	l := priceCluster(t)
	l.mustApply(t, deployEntry("", deployVersion(2, "")))
	l.mustApply(t, deployEntry("", deployVersion(2, "")))
	l.serve(t, 2)
	for _, note := range l.want(t, "2").Notes {
		if note.What != "serving" {
			t.Errorf("unfinished note: %v", note)
		}
	}
}

func TestDeployIsRejectedDuringABTest(t *testing.T) {
	l := priceCluster(t)
	l.mustApply(t, deployEntry("", deployVersion(2, `,"test":{}`)))
	l.serve(t, 2)
	l.want(t, "1 and 50 % of 2")
	if result := l.apply(deployEntry("", deployVersion(3, ""))); result.Err == nil || !strings.Contains(result.Err.Error(), "promote it or take it back first") {
		t.Errorf("another version in the middle of a test: %v", result.Err)
	}
	l.want(t, "1 and 50 % of 2")
}

func TestComparisonWithAnotherVersionIsRefused(t *testing.T) {
	l := priceCluster(t)
	if result := l.apply(deployEntry("d0", deployVersion(2, ""))); !errors.Is(result.Err, rules.ErrStale) {
		t.Errorf("deploy after a stale comparison: got %v, want ErrStale", result.Err)
	}
}

// A step that starts a rollout waits for the leader's check, and finishes when the candidate is loaded.
func TestDeployStepStartsRollout(t *testing.T) {
	for _, problem := range []string{"", "input 1 was rooms, and now it is area"} {
		l := priceCluster(t)
		l.skipChecks = true
		step := commandStep("deploy")
		step.Operator, step.Config, step.Groups = "deploy", deployVersion(2, `,"traffic":0.1`).Config, nil
		l.mustApply(t, submit("T", step))
		checks := l.DeployChecks()
		if len(checks) != 1 || checks[0].Current.GetVersion() != 1 {
			t.Fatalf("deploy checks: %v", checks)
		}
		entry := approveChecks(checks)
		entry.GetDeploys().Deployments[0].Problem = problem
		l.mustApply(t, entry)
		if problem != "" {
			if run := l.run(t, "T"); run.State != weirv1.RunState_RUN_STATE_FAILED || run.Failure.Message != problem {
				t.Errorf("run is %v: %v", run.State, run.Failure)
			}
			l.want(t, "1")
			continue
		}
		if run := l.run(t, "T"); run.State != weirv1.RunState_RUN_STATE_RUNNING {
			t.Fatalf("run is %v before the version is loaded", run.State)
		}
		l.serve(t, 2)
		if run := l.run(t, "T"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Steps[0].Outputs["version"] != "2" {
			t.Errorf("run is %v: %v", run.State, run.Steps[0].Outputs)
		}
		l.want(t, "1 and 10 % of 2")
	}
}

// With await_decision, a step waits until its rollout is promoted or rolled back.
func TestStepAwaitsTheDecision(t *testing.T) {
	for _, c := range []struct {
		name, extra string
		decision    func(l *log)
		want        weirv1.RunState
		reason      string
	}{
		{"promoted", "", func(l *log) { l.mustApply(t, deploymentAction(promote, nil)) }, weirv1.RunState_RUN_STATE_SUCCEEDED, ""},
		{"rolled back", "", func(l *log) {
			l.mustApply(t, deploymentAction(rollback, func(r *weirv1.ChangeDeploymentRequest) { r.Reason = "Too slow." }))
		}, weirv1.RunState_RUN_STATE_FAILED, "version 2 was taken back: Too slow."},
		{"deployed directly", "", func(l *log) { l.mustApply(t, deployEntry("d1", deployVersion(2, ""))) }, weirv1.RunState_RUN_STATE_SUCCEEDED, ""},
		{"superseded", "", func(l *log) { l.mustApply(t, deployEntry("d1", deployVersion(3, ""))) }, weirv1.RunState_RUN_STATE_FAILED, "version 2 was taken back: version 3 is deployed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := priceCluster(t)
			l.skipChecks = true
			step := commandStep("deploy")
			step.Operator, step.Config, step.Groups = "deploy", deployVersion(2, `,"traffic":0.1,"await_decision":true`).Config, nil
			l.mustApply(t, submit("T", step))
			l.mustApply(t, approveChecks(l.DeployChecks()))
			l.serve(t, 2)
			l.want(t, "1 and 10 % of 2")
			if run := l.run(t, "T"); run.State != weirv1.RunState_RUN_STATE_RUNNING {
				t.Fatalf("run is %v before the decision", run.State)
			}
			c.decision(l)
			if stateview.Deployments(l.Machine, "")[0].Next != nil {
				l.serve(t, stateview.Deployments(l.Machine, "")[0].Next.Version.Version)
			}
			run := l.run(t, "T")
			if run.State != c.want || run.GetFailure().GetMessage() != c.reason {
				t.Errorf("run is %v: %v", run.State, run.Failure)
			}
		})
	}
}

// Requesting the same rollout again continues it with its statistics.
func TestIdenticalRolloutContinues(t *testing.T) {
	l := priceCluster(t)
	l.skipChecks = true
	canary := `,"canary":{"steps":[0.1,0.5]}`
	l.mustApply(t, deployEntry("d1", deployVersion(2, canary)))
	l.serve(t, 2)
	l.mustApply(t, deploymentAction(setShare, func(r *weirv1.ChangeDeploymentRequest) { r.Share = 0.5 }))
	before := l.want(t, "1 and 50 % of 2").Trial.Id
	l.mustApply(t, deployEntry("d1", deployVersion(2, canary)))
	if after := l.want(t, "1 and 50 % of 2").Trial.Id; after != before {
		t.Error("the canary restarted")
	}
	step := commandStep("deploy")
	step.Operator, step.Config, step.Groups = "deploy", deployVersion(2, canary).Config, nil
	l.mustApply(t, submit("T", step))
	l.mustApply(t, approveChecks(l.DeployChecks()))
	if run := l.run(t, "T"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Errorf("a step that requests the same rollout is %v", run.State)
	}
	l.mustApply(t, deployEntry("d1", deployVersion(2, `,"canary":{"steps":[0.2,0.5]}`)))
	l.serve(t, 2)
	l.want(t, "1 and 20 % of 2")
}

// A deploy that specifies memory gets dedicated processes.
func TestExplicitMemoryIsolatesDeployment(t *testing.T) {
	l := priceCluster(t)
	l.mustApply(t, deployEntry("d1", deployVersion(2, `,"memory":1073741824`)))
	if next := stateview.Deployments(l.Machine, "")[0].Next; !next.GetIsolated() || next.GetResources().GetMemoryBytes() != 1<<30 {
		t.Errorf("next is %v", next)
	}
}

// A rollout of the current version also waits for the leader, which generates the secret that identifies feedback.
func TestRolloutOfCurrentVersionWaitsForLeader(t *testing.T) {
	l := priceCluster(t)
	l.skipChecks = true
	step := commandStep("deploy")
	step.Operator, step.Config, step.Groups = "deploy", deployVersion(1, `,"traffic":0.1`).Config, nil
	l.mustApply(t, submit("T", step))
	if checks := l.DeployChecks(); len(checks) != 1 {
		t.Fatalf("deploy checks: %v", checks)
	}
}

func TestPromotionMovesAlias(t *testing.T) {
	l := priceCluster(t)
	alias := &weirv1.SetAliasRequest{Kind: access.KindModel, Name: "price", Alias: "champion", Version: 1}
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_SetAlias{SetAlias: alias}})
	named := deployVersion(1, "")
	named.Alias = "champion"
	l.mustApply(t, deployEntry("", named))
	l.mustApply(t, deployEntry("", deployVersion(2, `,"traffic":0.1`)))
	l.serve(t, 2)
	l.mustApply(t, deploymentAction(promote, nil))
	l.serve(t, 2)
	l.want(t, "2")
	if got := l.Alias(access.KindModel, "price", "champion"); got != 2 {
		t.Errorf("champion is version %d", got)
	}
}

// randomRollout draws an entry for the deployment d and its versions.
func randomRollout(t *rapid.T, l *log, number uint64) *weirv1.Entry {
	found, _ := stateview.FindDeployment(l.Machine, "d")
	trial := found.GetTrial()
	switch rapid.IntRange(0, 2).Draw(t, "about") {
	case 0:
		how := rapid.SampledFrom([]string{"", `,"traffic":0.1`, `,"test":{}`, `,"canary":{}`, `,"shadow":1`, `,"canary":{"steps":[]}`}).Draw(t, "how")
		config := fmt.Sprintf(`{"model":{"name":"m","version":%d,"digest":"d%[1]d","prefix":"models/m/%[1]d"},"name":"d","replicas":%d%s}`, number, number%3, how)
		return deployEntry("", &weirv1.Deploying{Config: config, Compared: found.GetDigest(), Secret: []byte("s")})
	case 1:
		version := rapid.SampledFrom([]*weirv1.ServedVersion{found.GetNext().GetVersion(), trial.GetVersion()}).Draw(t, "version")
		problem := rapid.SampledFrom([]string{"", "", "damaged"}).Draw(t, "problem")
		return &weirv1.Entry{Command: &weirv1.Entry_Served{Served: &weirv1.Servings{Outcomes: []*weirv1.Serving{
			{Deployment: "d", Version: version.GetVersion(), Digest: version.GetDigest(), Error: problem},
		}}}}
	}
	return &weirv1.Entry{Command: &weirv1.Entry_ChangeDeployments{ChangeDeployments: &weirv1.DeploymentChanges{Changes: []*weirv1.ChangeDeploymentRequest{{
		Name: "d", Action: weirv1.DeploymentAction(number), Share: float64(number) / 4, Trial: trial.GetId(), TrialShare: trial.GetShare(),
	}}}}}
}

// A deployment that follows an alias deploys each version that the alias points to, and skips incompatible ones.
func TestDeploymentFollowsItsAlias(t *testing.T) {
	l := priceCluster(t)
	first := deployVersion(2, `,"follow":true`)
	first.Alias = "champion"
	champion := func(version uint64) *weirv1.Entry {
		return &weirv1.Entry{Command: &weirv1.Entry_SetAlias{SetAlias: &weirv1.SetAliasRequest{Kind: access.KindModel, Name: "price", Alias: "champion", Version: version}}}
	}
	l.mustApply(t, champion(2))
	l.mustApply(t, deployEntry("", first))
	l.serve(t, 2)
	l.want(t, "2")
	if found, _ := stateview.FollowerUpdates(l.Machine); len(found) != 0 {
		t.Fatalf("unexpected follower updates: %v", found)
	}
	for _, problem := range []string{"input 1 was rooms", ""} {
		version := map[string]uint64{"input 1 was rooms": 1, "": 3}[problem]
		l.mustApply(t, champion(version))
		found, hasMore := stateview.FollowerUpdates(l.Machine)
		if len(found) != 1 || found[0].Config.Model.Version != version || found[0].Current.GetVersion() != 2 || hasMore {
			t.Fatalf("follower updates: %v", found)
		}
		next := deployVersion(int(version), `,"follow":true`)
		next.Alias, next.Problem = "champion", problem
		l.mustApply(t, deployEntry("d2", next))
		if found, _ := stateview.FollowerUpdates(l.Machine); len(found) != 0 {
			t.Fatalf("version %d is proposed again", version)
		}
	}
	l.serve(t, 3)
	d := l.want(t, "3")
	if skipped := d.Notes[len(d.Notes)-2]; skipped.What != "failed" || skipped.Text != "input 1 was rooms" {
		t.Errorf("note for the incompatible version: %v", skipped)
	}
}
