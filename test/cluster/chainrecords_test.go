package cluster_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/test/soak"
)

func TestCompactedDaysAreSkipped(t *testing.T) {
	withAdsTeam(t, func(_ *testing.T, a *adsTeam, data logs) {
		a.learn(data.deliver(1, 2, 3).dir)
		for day := 1; day <= 3; day++ {
			records := clickLog(uint64(day+1000), recordsPerDay)
			slices.Sort(records)
			data.write(day, records, 1)
		}
		a.learn(data.deliver(4).dir)
		a.learn(data.deliver(5).dir)
		a.wantChain(a.lessonsOf([]int{1, 2, 3}, []int{4}, []int{5}))
	})
}

// A corrected day costs its own job and the later ones, however long the chain is.
func TestCorrectedDayIsReplayed(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		days, lessons := soak.Size(6, 30), []lesson(nil)
		for day := 1; day <= days; day++ {
			a.rate = 0.3 / float64(1+day%3)
			lessons = append(lessons, a.lessonsOf([]int{day})...)
			data.deliver(day)
			if day == days {
				corrected := lessons[days-4].days
				corrected[days-3] = withLateClicks(corrected[days-3], 1)
				data.write(days-3, corrected[days-3], 3)
			}
			a.learn(data.dir)
		}
		if trained := len(a.versions()) - (days - 1); trained != 4 {
			t.Errorf("the last night has trained %d models", trained)
		}
		a.wantChain(lessons)
	})
}

func TestCorrectionWithoutANewDayIsReplayed(t *testing.T) {
	withAdsTeam(t, func(_ *testing.T, a *adsTeam, data logs) {
		a.learn(data.deliver(1).dir)
		a.learn(data.deliver(2).dir)
		lessons := a.lessonsOf([]int{1}, []int{2}, []int{3})
		lessons[0].days[1] = withLateClicks(lessons[0].days[1], 1)
		data.write(1, lessons[0].days[1], 1)
		a.learn(data.dir)
		a.wantChain(lessons[:2])
		a.learn(data.deliver(3).dir)
		a.wantChain(lessons)
	})
}

func TestCorrectionWithoutItsAncestorNamesTheSetting(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		a.alias, a.deploys = "latest", false
		for day := 1; day <= 3; day++ {
			a.learn(data.deliver(day).dir)
		}
		orFatal(a.api.RemoveVersion(t.Context(), &weirv1.RemoveVersionRequest{RequestId: rand.Text(), Kind: "model", Name: "clicks", Version: 1}))(t)
		data.write(2, withLateClicks(clickLog(1002, recordsPerDay), 1), 1)
		a.fail(a.start(data.deliver(4).dir), "set 'changed_data' to 'skip'")
		lessons := a.lessonsOf([]int{1}, []int{2}, []int{3}, []int{4})
		a.train = "changed_data: skip,"
		a.learn(data.dir)
		a.wantChain(lessons)
	})
}

// writeTable writes a file that is in no partition.
func writeTable(t *testing.T, path string, records []string) string {
	orFatal(0, os.WriteFile(path, []byte("item,price,views,click\n"+strings.Join(records, "\n")+"\n"), 0o600))(t)
	return path
}

func TestFileThatIsWrittenAgain(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		today := filepath.Join(data.dir, "today.csv")
		lessons := a.lessonsOf([]int{1}, []int{2}, []int{3}, []int{4})
		a.learn(writeTable(t, today, lessons[0].days[1]))
		a.learn(writeTable(t, today, lessons[1].days[2]))                                    // unrelated records
		a.learn(writeTable(t, today, slices.Concat(lessons[1].days[2], lessons[2].days[3]))) // further records
		a.wantChain(lessons[:3])
		rolling := writeTable(t, today, slices.Concat(lessons[2].days[3], lessons[3].days[4]))
		a.fail(a.start(rolling), "changed_data")
	})
}

func TestUnrelatedRecordsOfAKnownDay(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		lessons := a.lessonsOf([]int{1}, []int{2}, []int{3})
		a.learn(data.deliver(1).partition(1))
		a.learn(writeTable(t, filepath.Join(data.partition(1), "evening.csv"), lessons[1].days[2]))
		a.wantChain(lessons[:2])
		data.write(1, lessons[2].days[3], 2)
		a.fail(a.start(data.partition(1)), "set 'changed_data' to 'replay' if they are a correction")
		a.train = "changed_data: replay,"
		a.learn(data.partition(1))
		a.wantChain(lessons[2:])
	})
}

func TestReplayDoesNotUnlearnAReusedName(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		lessons := a.lessonsOf([]int{1}, []int{2})
		a.train = "changed_data: replay,"
		for i, l := range lessons {
			a.learn(writeTable(t, filepath.Join(data.dir, "today.csv"), l.days[i+1]))
		}
		a.wantChain(lessons)
	})
}

func TestOutputOfAStepIsNamedByTheTimeOfItsRun(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		spec := a.spec(neverDue, "${steps.ingest.table}") + `  ingest: {operator: transform, with: {data: "` + data.dir + `/day=${run.date}"}}`
		orFatal(a.api.PutSchedule(t.Context(), &weirv1.PutScheduleRequest{RequestId: rand.Text(), Run: &weirv1.SubmitRunRequest{Spec: spec}}))(t)
		lessons := a.lessonsOf([]int{1}, []int{2}, []int{3}, []int{4})
		for day := 1; day <= 3; day++ {
			data.deliver(day)
			a.succeed(a.trigger(day))
		}
		for seed := range uint64(2) {
			lessons[1].days[2] = withLateClicks(lessons[1].days[2], seed)
			data.write(2, lessons[1].days[2], 1)
			a.succeed(a.trigger(2))
		}
		data.deliver(4)
		a.succeed(a.trigger(4))
		a.wantChain(lessons)
	})
}

func TestScheduledNightWithNothingNewTrainsNoModel(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		a.putSchedule(data.deliver(1, 2).dir + "/day=${run.date}")
		a.succeed(a.trigger(1))
		if train := a.succeed(a.trigger(1)).Steps[1]; train.State != weirv1.StepState_STEP_STATE_SKIPPED || len(train.Notes) != 1 {
			t.Errorf("train is %v, with the notes %q", train.State, train.Notes)
		}
		a.fail(a.start(data.partition(1)), "already trained on this data")
		a.succeed(a.trigger(2))
		a.wantChain(a.lessonsOf([]int{1}, []int{2}))
	})
}

// Each trial replays the same job, and the registry keeps one version for all of them.
func TestTrialsOfASweepReplayTogether(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		retraining{a.cluster, a.admin}.addTeam()
		a.learn(data.deliver(1).dir)
		a.learn(data.deliver(2).dir)
		data.deliver(3).write(2, withLateClicks(clickLog(1002, recordsPerDay), 1), 1)
		spec := a.manualSpec()
		for i := range 4 {
			spec += fmt.Sprintf(`  trial%d: {operator: train, with: {data: "${steps.split.train}", from: clicks@champion, optimizer: {name: adagrad, rate: 0.%[1]d1}}}`, i) + "\n"
		}
		a.succeed(orFatal(a.submitSpec(spec, "logs="+data.dir))(t))
	})
}

func TestAppendingAPartitionReplacesIt(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		appendData := func(name string) []string {
			value, _, err := client.StoreAppendix(t.Context(), a.api, []string{name}, nil)
			request := &weirv1.AddVersionRequest{RequestId: rand.Text(), Version: &weirv1.NamedVersion{Kind: "data", Name: "logs"}, Append: orFatal(value, err)(t)}
			replaced := orFatal(a.api.AddVersion(t.Context(), request))(t).Replaced
			a.learn("logs@latest")
			return replaced
		}
		lessons := a.lessonsOf([]int{1}, []int{2})
		appendData(data.deliver(1).partition(1))
		appendData(data.deliver(2).partition(2))
		lessons[0].days[1] = withLateClicks(lessons[0].days[1], 1)
		data.write(1, lessons[0].days[1], 3)
		if replaced := appendData(data.partition(1)); !slices.Equal(replaced, []string{"day=" + dateOf(1) + "/"}) {
			t.Errorf("the directory has replaced %q", replaced)
		}
		late := clickLog(9, 40)
		if replaced := appendData(writeTable(t, filepath.Join(data.partition(2), "z.csv"), late)); len(replaced) > 0 {
			t.Errorf("a file has replaced %q", replaced)
		}
		a.wantChain(append(lessons, lesson{a.loop, map[int][]string{2: late}}))
	})
}
