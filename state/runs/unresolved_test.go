package runs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// A7
func TestAFailureStaysUntilItIsFixed(t *testing.T) {
	var records []*weirv1.RunRecord
	for i, line := range []string{
		1: "failed ads train", 2: "succeeded ads train", 3: "failed ads train", 4: "cancelled ads train",
		5: "succeeded maps train", 6: "succeeded ads train child", 7: "failed ads train child",
		8: "failed ads nightly 1 2", 9: "failed ads nightly 2 3", 10: "succeeded ads nightly 3 4", 11: "succeeded ads nightly 1 2",
		12: "failed ads triggered 1 1", 13: "succeeded ads triggered 2 2", // The schedule has no cron trigger.
		14: "failed maps train",
	} {
		if line == "" {
			continue
		}
		words, record := strings.Fields(line), testRecord(i)
		run := record.Run
		run.State, run.Team, run.Workflow = weirv1.RunState(weirv1.RunState_value["RUN_STATE_"+strings.ToUpper(words[0])]), words[1], words[2]
		day := func(word int) string { return fmt.Sprintf("2026-03-0%sT03:00:00+01:00", words[word]) }
		switch len(words) {
		case 4:
			run.Parent = testRecord(3).Run.Id + "/loop/0"
		case 5:
			run.Schedule, run.LogicalTime = run.Workflow, &weirv1.LogicalTime{Time: day(4), IntervalStart: day(3), IntervalEnd: day(4)}
		}
		records = append(records, record)
	}
	a := open(t, "", newStore(t))
	follow(t, a, write(t, a, Head{}, 5, records))

	for name, test := range map[string]struct {
		teams           rbac.Teams
		user, dismissed string
		limit, total    int
		want            []uint64
	}{
		"all":       {limit: 10, total: 3, want: []uint64{14, 9, 3}},
		"limited":   {limit: 1, total: 3, want: []uint64{14}},
		"one team":  {teams: rbac.Teams{"ads"}, limit: 10, total: 2, want: []uint64{9, 3}},
		"one user":  {user: "eve", limit: 10, total: 1, want: []uint64{14}},
		"dismissed": {dismissed: testRecord(14).Run.Id, limit: 1, total: 2, want: []uint64{9}},
	} {
		page, err := a.For(test.teams).Unresolved(t.Context(), test.user, test.limit, func(id, _ string, _ time.Time) bool { return id == test.dismissed })
		var got []uint64
		for _, run := range page.Runs {
			got = append(got, run.Number)
		}
		if err != nil || page.Total != test.total || !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v of %d, %v; want %v of %d", name, got, page.Total, err, test.want, test.total)
		}
	}
}

// BenchmarkUnresolved has the worst case: a workflow that has never succeeded.
func BenchmarkUnresolved(b *testing.B) {
	for _, runs := range []int{1000, 10_000} {
		b.Run(fmt.Sprint("runs=", runs), func(b *testing.B) {
			records := testRecords(1, runs)
			for _, record := range records {
				record.Run.Steps = nil
				if record.Run.Workflow == "clicks" {
					record.Run.State = weirv1.RunState_RUN_STATE_FAILED
				}
			}
			a := open(b, "", newStore(b))
			follow(b, a, write(b, a, Head{}, 500, records))
			for b.Loop() {
				page, err := a.For(rbac.Teams{rbac.DefaultTeam}).Unresolved(b.Context(), "", 10, func(string, string, time.Time) bool { return false })
				if err != nil || page.Total != runs/2 {
					b.Fatal(page.Total, err)
				}
			}
		})
	}
}
