package state_test

import (
	"errors"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
)

func TestTeamTokenIsConfinedToItsTeamAndRemovedWithIt(t *testing.T) {
	l := visionTeam(t, state.Format)
	l.mustApply(t, teamChanged(rbac.DefaultTeam, "lea", rbac.Admin))
	l.mustApply(t, tokenFor(&weirv1.PersonToken{Id: "ci", Hash: []byte("ci"), Person: "lea", Team: "vision"}))
	if caller, ok := l.authenticate("ci"); !ok || caller.RoleIn("vision") != rbac.Operator || caller.CanView(rbac.DefaultTeam) {
		t.Errorf("the token acts as %+v, %v", caller, ok)
	}
	l.mustApply(t, memberRemoved("vision", ""))
	if _, ok := l.authenticate("ci"); ok {
		t.Error("the token outlives its team, and would be valid in a new team of that name")
	}
	if _, ok := l.authenticate("lea1"); !ok {
		t.Error("the user's other token was removed too")
	}
}

func TestSameSubjectOfAnotherIssuerIsAnotherUser(t *testing.T) {
	l := newLog()
	l.mustApply(t, oidcSignIn("first", "https://idp.example.com"))
	wantRejected(t, l, oidcSignIn("second", "https://other.example.com"), rules.ErrInvalid, "lea")
}

func priorityChange(run string, priority weirv1.Priority) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_SetPriority{SetPriority: &weirv1.SetPriorityRequest{Run: run, Priority: priority}}}
}

func TestOnlyItsTeamChangesThePriorityOfARun(t *testing.T) {
	l := newLog()
	l.mustApply(t, forTeam("vision", submit("A", commandStep("x"))))
	wantRejected(t, l, forTeam("speech", priorityChange("A", weirv1.Priority_PRIORITY_LOW)), rules.ErrNotFound, "run")
	l.mustApply(t, forTeam("vision", priorityChange("A", weirv1.Priority_PRIORITY_LOW)))
}

func TestChildRunsFollowTheTeamAndPriorityOfTheirParent(t *testing.T) {
	l := newLog()
	l.mustApply(t, forTeam("vision", submit("A", sweepStep(2, 2))))
	children := l.startChildren(t)
	l.mustApply(t, priorityChange("A", weirv1.Priority_PRIORITY_LOW))
	if len(children) != 2 {
		t.Fatalf("children %v", children)
	}
	for _, id := range children {
		if run := l.run(t, id); run.Team != "vision" || run.Priority != weirv1.Priority_PRIORITY_LOW {
			t.Errorf("run %s has team %q and priority %v", id, run.Team, run.Priority)
		}
	}
}

func TestEndingAShareHidesTheName(t *testing.T) {
	l := newLog()
	l.mustApply(t, forTeam("vision", addVersion("data", "clicks", "monday")))
	for _, ended := range []bool{false, true} {
		entry := forTeam("vision", shareName("data", "clicks", "speech"))
		entry.GetShareName().Ended = ended
		l.mustApply(t, entry)
		if visible := l.For(rbac.Teams{"speech"}).IsVisible("data", "clicks"); visible == ended {
			t.Errorf("share ended: %v, visible: %v", ended, visible)
		}
	}
}

func TestRunTriggersOnlySchedulesOfItsTeam(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	for _, team := range []string{"speech", "vision"} {
		l.mustApply(t, forTeam(team, putSchedule(team, "queue", &weirv1.Start{Run: "train"})))
	}
	entry := forTeam("vision", submit("A", commandStep("x")))
	entry.GetSubmit().Workflow = "train"
	l.mustApply(t, entry)
	l.finish(t, "A")
	wantCauses(t, l.submitDue(t), "vision run 1 of train")
}

func TestModelFromBeforeTeamsBelongsToTheDefaultTeam(t *testing.T) {
	l := newLog()
	l.format = 1
	l.mustApply(t, nodeJoined("n1"))
	l.export(t, "A")
	l.format = state.Format
	l.mustApply(t, teamChanged("vision", "", 0))
	for team, want := range map[string]int{rbac.DefaultTeam: 1, "vision": 0} {
		if got := l.For(rbac.Teams{team}).Models("m"); len(got) != want {
			t.Errorf("team %s sees %v", team, got)
		}
	}
}

func TestStepCacheIsPerTeam(t *testing.T) {
	l := newLog()
	for id, team := range map[string]string{"old": "", "default": rbac.DefaultTeam, "vision": "vision", "vision-2": "vision", "speech": "speech"} {
		l.mustApply(t, forTeam(team, reusable(id)))
	}
	keys, distinct := make(map[string]string), make(map[string]bool)
	_, results := l.cacheCandidates(nil)
	for _, result := range results {
		keys[result.RunID], distinct[result.Key] = result.Key, true
	}
	if len(keys) != 5 || len(distinct) != 3 || keys["old"] != keys["default"] || keys["vision"] != keys["vision-2"] {
		t.Errorf("want one cache key for each team: %v", keys)
	}
}

func TestLateCacheHitDoesNotEndAStartedStep(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, reusable("A"))
	l.start(t)
	hit := &weirv1.Reuse{RunId: "A", Step: "check", Attempt: 1, From: "7/check"}
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Reuses{Reuses: &weirv1.Reuses{Steps: []*weirv1.Reuse{hit}}}})
	if step := l.run(t, "A").Steps[0]; step.ReusedFrom != "" || step.State != weirv1.StepState_STEP_STATE_RUNNING {
		t.Errorf("step is %v, reused from %q", step.State, step.ReusedFrom)
	}
}

func TestVersionCannotBePromotedBeforeItIsLoaded(t *testing.T) {
	l := priceCluster(t)
	l.mustApply(t, deployEntry("", deployVersion(2, `,"traffic":0.1`)))
	if err := l.apply(deploymentAction(promote, nil)).Err; !errors.Is(err, rules.ErrInvalid) {
		t.Errorf("promotion while loading: %v", err)
	}
	l.serve(t, 2)
	l.want(t, "1 and 10 % of 2")
}
