package dismissal

import (
	"strconv"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// CO4
func TestDismissalsBelongToAUserAndOutliveTheTerm(t *testing.T) {
	blobs, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	now, store := time.Unix(1000, 0), NewStore(blobs)
	for _, items := range [][]string{{Run("R1"), Alert("churn/drift/churn@1")}, AllRuns(rbac.Teams{"ads"})} {
		if err := store.Add(t.Context(), "ann@example.com", items, now); err != nil {
			t.Fatal(err)
		}
	}
	for _, store := range []*Store{store, NewStore(blobs)} {
		ann, _ := store.Get(t.Context(), "ann@example.com")
		bob, _ := store.Get(t.Context(), "bob")
		for name, test := range map[string]struct{ got, want bool }{
			"the run":                    {ann.HidesRun("R1", "maps", now), true},
			"its failed retry":           {ann.HidesRun("R1", "maps", now.Add(time.Second)), false},
			"an earlier run of the team": {ann.HidesRun("R2", "ads", now), true},
			"a later run of the team":    {ann.HidesRun("R2", "ads", now.Add(time.Second)), false},
			"a run of another team":      {ann.HidesRun("R2", "maps", now), false},
			"the alert":                  {ann.HidesAlert("churn/drift/churn@1"), true},
			"the run, for another user":  {bob.HidesRun("R1", "maps", now), false},
		} {
			if test.got != test.want {
				t.Errorf("%s: hidden = %t", name, test.got)
			}
		}
	}
}

func TestTheOldestDismissalsAreForgotten(t *testing.T) {
	var runs []string
	for i := range maxItems - 1 {
		runs = append(runs, Run(strconv.Itoa(i)))
	}
	set := Set{everyTeam: 1, Run("old"): 2}.with(runs, time.Unix(1000, 0))
	if len(set) != maxItems || set[everyTeam] == 0 || set[Run("old")] != 0 {
		t.Errorf("%d items, all teams at %d, the old run at %d", len(set), set[everyTeam], set[Run("old")])
	}
}
