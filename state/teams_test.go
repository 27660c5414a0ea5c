package state_test

import (
	"errors"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
)

func forTeam(team string, entry *weirv1.Entry) *weirv1.Entry {
	entry.Team = team
	return entry
}

func shareName(kind, name, team string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_ShareName{ShareName: &weirv1.ShareNameRequest{Kind: kind, Name: name, Team: team}}}
}

func TestEntriesCannotModifyOtherTeams(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, forTeam("vision", submit("A", commandStep("x"))))
	l.mustApply(t, forTeam("vision", addVersion("data", "clicks", "monday")))
	l.mustApply(t, forTeam("vision", putSchedule("nightly", "queue", &weirv1.Start{Cron: "0 3 * * *"})))
	for name, c := range map[string]struct {
		entry   *weirv1.Entry
		wantErr error
		message string
	}{
		"a run":        {&weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: "A"}}, rules.ErrNotFound, "run"},
		"an alias":     {setAlias("data", "clicks", "best", 1), rules.ErrNotFound, `there is no data set "clicks"`},
		"a version":    {removeVersion("data", "clicks", 1), rules.ErrNotFound, "data set clicks@1"},
		"a taken name": {addVersion("data", "clicks", "tuesday"), rules.ErrInvalid, "another team has a data set"},
		"a schedule":   {changeSchedule("nightly", weirv1.ScheduleAction_SCHEDULE_ACTION_REMOVE), rules.ErrNotFound, "schedule"},
		"its name":     {putSchedule("nightly", "queue", &weirv1.Start{Cron: "0 4 * * *"}), rules.ErrInvalid, "another team has a schedule"},
		"a share":      {shareName("data", "clicks", "speech"), rules.ErrNotFound, "there is no data set"},
	} {
		if result := l.apply(forTeam("speech", c.entry)); !errors.Is(result.Err, c.wantErr) || !strings.Contains(result.Err.Error(), c.message) {
			t.Errorf("%s: %v, want %q", name, result.Err, c.message)
		}
	}
	if run := l.run(t, "A"); run.Team != "vision" || run.Cancelling || workflow.RunEnded(run.State) {
		t.Errorf("run of %q: %v", run.Team, run.State)
	}
	speech := l.For(rbac.Teams{"speech"})
	if _, err := speech.FindRun("A"); !errors.Is(err, rules.ErrNotFound) || len(stateview.Runs(speech, 9))+len(speech.Versions("", ""))+len(stateview.Schedules(speech, "")) > 0 {
		t.Errorf("another team sees something: %v", err)
	}
}

func TestSchedulesFireOnlyForVisibleNames(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, forTeam("vision", addVersion("data", "clicks", "monday")))
	l.mustApply(t, forTeam("speech", putSchedule("daily", "queue", &weirv1.Start{Data: "clicks"})))
	l.mustApply(t, forTeam("vision", addVersion("data", "clicks", "tuesday")))
	wantCauses(t, l.submitDue(t))
	l.mustApply(t, forTeam("vision", shareName("data", "clicks", "speech")))
	l.mustApply(t, forTeam("vision", addVersion("data", "clicks", "wednesday")))
	wantCauses(t, l.submitDue(t), "daily data set clicks@3")
	if run := l.run(t, "daily-1"); run.Team != "speech" {
		t.Errorf("the run belongs to %q", run.Team)
	}
}

func TestAModelKeepsItsTeam(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.exportAs(t, "A", "") // in the default team
	step := exportStep()
	step.Config = `{"name": "m"}`
	entry := forTeam("speech", submit("B", step))
	before := exportStep()
	before.Config = `{"model": "${steps.train.model}", "name": "m"}`
	if err := l.CheckClaims([]*weirv1.Step{before}, "speech"); err == nil || !strings.Contains(err.Error(), "step export: the name m is taken") {
		t.Errorf("a run that would take the name: %v", err)
	}
	l.mustApply(t, entry)
	l.start(t)
	l.mustApply(t, outputs("B/export/1/worker/0/1", map[string]string{"model": `{"name": "m", "prefix": "models/m/B", "digest": "B"}`}))
	if run := l.run(t, "B"); !strings.Contains(run.Failure.GetMessage(), "the name m is taken") || len(l.Models("m")) != 1 {
		t.Errorf("%v, %d versions", run.Failure, len(l.Models("m")))
	}
}
