package cluster_test

import (
	"crypto/rand"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
)

// withAdsTeam runs a test in parallel, and in virtual time.
func withAdsTeam(t *testing.T, test func(t *testing.T, a *adsTeam, data logs)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newAdsTeam(t), newLogs(t)) })
}

func TestRunsThatContinueANameTakeTurns(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		a.alias = "latest"
		data.deliver(1, 2, 3)
		orFatal(a.api.DrainNode(t.Context(), &weirv1.DrainNodeRequest{Node: "n1"}))(t) // The first run must not end yet.
		runs := []*weirv1.Run{a.start(data.partition(1)), a.start(data.partition(2)), a.start(data.partition(3))}
		turns := orFatal(a.api.ListQueue(t.Context(), &weirv1.ListQueueRequest{}))(t).Turns
		if len(turns) != 2 || turns[0].Run != 2 || turns[0].Reason != "run 1 continues clicks@latest first" {
			t.Errorf("the queue shows %v", turns)
		}
		if explanation := orFatal(a.api.ExplainRun(t.Context(), &weirv1.ExplainRunRequest{Run: "3"}))(t); !strings.Contains(explanation.Sentence, "run 1 continues") {
			t.Errorf("run 3 is explained by %q", explanation.Sentence)
		}
		orFatal(a.api.UndrainNode(t.Context(), &weirv1.UndrainNodeRequest{Node: "n1"}))(t)
		for _, run := range runs {
			a.succeed(run)
		}
		a.wantChain(a.lessonsOf([]int{1}, []int{2}, []int{3}))
	})
}

func TestBackfillLeavesTheNamesOfALaterDay(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		data.deliver(-8, -1)
		spec := edit.First(a.spec(neverDue, data.dir+"/day=${run.date}"), "from: clicks@champion or none, ", "")
		orFatal(a.api.PutSchedule(t.Context(), &weirv1.PutScheduleRequest{RequestId: rand.Text(), Run: &weirv1.SubmitRunRequest{Spec: spec}}))(t)
		a.succeed(a.trigger(-1))
		a.succeed(a.backfill(-8))
		if versions := a.versions(); len(versions) != 2 || !versions[1].HeldBack || a.head().Version != 1 || a.deployment().Version != 1 {
			t.Errorf("version %d serves; %v", a.deployment().Version, versions)
		}
		a.fail(a.trigger(-8), "this run is for the earlier time")
	})
}

func TestRetryOfAnOldExportMovesNothing(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		first := a.learn(data.deliver(1).dir)
		a.learn(data.deliver(2).dir)
		a.succeed(a.retry(first, "export"))
		if len(a.versions()) != 2 {
			t.Errorf("the versions are %v", a.versions())
		}
		a.wantChain(a.lessonsOf([]int{1}, []int{2}))
	})
}

func TestChildOfAStaleParentIsRefused(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		data.deliver(1, 2, 3)
		a.learn(data.partition(1))
		a.learn(data.partition(2))
		run := a.start(data.partition(3))
		orFatal(a.api.SetAlias(t.Context(), &weirv1.SetAliasRequest{RequestId: rand.Text(), Kind: "model", Name: "clicks", Alias: "champion", Version: 1}))(t)
		a.follow(a.fail(run, "clicks@champion has moved to version 1"), "")
		a.wantChain(a.lessonsOf([]int{1}, []int{3}))
	})
}

func TestNightAfterARollbackContinuesTheServingVersion(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		a.learn(data.deliver(1).dir)
		a.learn(data.deliver(2).dir)
		a.rollBack(weirv1.DataChoice_DATA_CHOICE_UNSPECIFIED)
		if a.head().Version != 1 {
			t.Errorf("the champion is version %d", a.head().Version)
		}
		a.learn(data.deliver(3).dir)
		a.wantChain(a.lessonsOf([]int{1}, []int{2, 3}))
	})
}

func TestNightAfterARollbackAsksAboutTheRejectedDay(t *testing.T) {
	t.Parallel()
	for _, alias := range []string{"champion", "latest"} {
		for unwanted, jobs := range map[string][][]int{"drop-data": {{1}, {2}, {3}, {4}}, "keep-data": {{1}, {3}, {4}}} {
			t.Run(alias+" without "+unwanted, func(t *testing.T) {
				withAdsTeam(t, func(_ *testing.T, a *adsTeam, data logs) {
					a.alias = alias
					data.deliver(1, 2, 3, 4)
					a.learn(data.partition(1))
					a.learn(data.partition(2))
					a.rollBack(weirv1.DataChoice_DATA_CHOICE_UNSPECIFIED)
					a.follow(a.fail(a.start(data.partition(3)), "has rolled back"), unwanted)
					a.learn(data.partition(4))
					a.wantChain(a.lessonsOf(jobs...))
				})
			})
		}
	}
}

func TestDroppedDayStaysOutOfAGrowingDirectory(t *testing.T) {
	withAdsTeam(t, func(_ *testing.T, a *adsTeam, data logs) {
		a.learn(data.deliver(1).dir)
		a.learn(data.deliver(2).dir)
		a.rollBack(weirv1.DataChoice_DATA_CHOICE_DROP)
		a.learn(data.deliver(3).dir)
		data.write(2, clickLog(1002, recordsPerDay), 1)
		a.learn(data.deliver(4).dir)
		a.wantChain(a.lessonsOf([]int{1}, []int{3}, []int{4}))
	})
}

func TestNightAfterARollbackAsksAboutADeletedDay(t *testing.T) {
	withAdsTeam(t, func(_ *testing.T, a *adsTeam, data logs) {
		a.learn(data.deliver(1).dir)
		a.learn(data.deliver(2).dir)
		a.rollBack(weirv1.DataChoice_DATA_CHOICE_UNSPECIFIED)
		data.remove(2)
		a.follow(a.fail(a.start(data.deliver(3).dir), "the data lacks the records"), "keep-data")
		a.wantChain(a.lessonsOf([]int{1}, []int{3}))
	})
}

func TestFailedNightStopsTheNextOne(t *testing.T) {
	t.Parallel()
	for unwanted, jobs := range map[string][][]int{"cancel": {{1}, {2}, {3}}, "retry 2": {{1}, {3}}} {
		t.Run("without "+unwanted, func(t *testing.T) {
			withAdsTeam(t, func(_ *testing.T, a *adsTeam, data logs) {
				a.putSchedule(data.deliver(1, 3).dir + "/day=${run.date}")
				a.succeed(a.trigger(1))
				a.fail(a.trigger(2), dateOf(2))
				message := a.fail(a.trigger(3), "run 2 has failed")
				data.deliver(2)
				a.follow(message, unwanted)
				a.wantChain(a.lessonsOf(jobs...))
			})
		})
	}
}

func TestNightBehindAnApprovalFailsAtTheNextScheduledTime(t *testing.T) {
	t.Parallel()
	for name, isFirstScheduled := range map[string]bool{"behind its own schedule": true, "behind a submission": false} {
		t.Run(name, func(t *testing.T) {
			withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
				gated := func(head string) string {
					spec := a.spec(head+"\ninputs: {logs: {type: file}}", "${inputs.logs}") + "  review: {operator: approve}"
					return edit.First(spec, "operator: export,", "operator: export, after: [review],")
				}
				parameter := "logs=" + data.deliver(1).dir
				if !isFirstScheduled {
					orFatal(a.submitSpec(gated(""), parameter))(t)
				}
				orFatal(a.addSchedule(gated(`start: [{cron: "* * * * *"}]`), parameter))(t)
				<-time.After(3*time.Minute + 10*time.Second)
				a.fail(orFatal(a.api.GetRun(t.Context(), &weirv1.GetRunRequest{Run: "2"}))(t).Run, "run 1")
			})
		})
	}
}

func TestRemovedDayCanBeTrainedAgain(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		a.alias, a.deploys = "latest", false
		a.learn(data.deliver(1).dir)
		a.learn(data.deliver(2).dir)
		orFatal(a.api.RemoveVersion(t.Context(), &weirv1.RemoveVersionRequest{RequestId: rand.Text(), Kind: "model", Name: "clicks", Version: 2}))(t)
		orFatal(a.removeRun(a.admin, "2"))(t)
		a.learn(data.dir)
		<-time.After(5 * time.Minute) // The files of the removed run are deleted by now.
		a.learn(data.deliver(3).dir)
		a.wantChain(a.lessonsOf([]int{1}, []int{2}, []int{3}))
	})
}

func TestMistypedOptionalAliasIsRefused(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		a.learn(data.deliver(1).dir)
		spec := edit.First(a.manualSpec(), "clicks@champion", "clicks@champoin")
		if _, err := a.submitSpec(spec, "logs="+data.dir); err == nil || !strings.Contains(err.Error(), `never had the alias "champoin"`) {
			t.Errorf("got %v", err)
		}
	})
}

func TestModelBelowTheBaselineDoesNotReplaceAServingOne(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		a.learn(data.deliver(1, 2, 3).dir)
		inverted := strings.NewReplacer("0\n", "1 ", "1\n", "0 ").Replace(strings.Join(clickLog(5, 500), "\n") + "\n")
		exam := "exam=" + writeTable(t, filepath.Join(t.TempDir(), "exam.csv"), strings.Fields(inverted))
		spec := a.spec("inputs: {logs: {type: file}, exam: {type: file}}", "${inputs.logs}") +
			`  evaluate: {operator: evaluate, with: {model: "${steps.train.model}", data: "${inputs.exam}"}}`
		a.fail(orFatal(a.submitSpec(spec, "logs="+data.deliver(4).dir, exam))(t), "no better than a constant prediction")
		if a.deployment().Version != 1 {
			t.Errorf("version %d serves", a.deployment().Version)
		}
		spec = edit.First(spec, `export.model}"}`, `export.model}", below_baseline: true}`)
		a.succeed(orFatal(a.submitSpec(spec, "logs="+data.deliver(5).dir, exam))(t))
	})
}
