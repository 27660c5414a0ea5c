package runs

import (
	"testing"
	"time"

	"github.com/weir-ml/weir/state/runs/filter"
)

func TestCompletionsUseExistingValues(t *testing.T) {
	a := open(t, "", newStore(t))
	follow(t, a, write(t, a, Head{}, 100, testRecords(1, 60)))
	now := time.Date(2026, 3, 9, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"dig":                           "workflow = 'digits'",
		"7":                             "number = 7",
		"suc":                           "state = 'succeeded'",
		"params.ra":                     "params.rate",
		"au":                            "metrics.auc",
		"user = 'e":                     "user = 'eve'",
		"user = 'ann' ":                 "user = 'ann' and",
		"tags.build = ":                 "tags.build = '007'",
		"params.rate = 0.0":             "params.rate = 0.01",
		"metrics.auc ":                  "metrics.auc >",
		"metrics.auc >":                 "metrics.auc > 0.489",
		"submitted > ":                  "submitted > '2026-03-09'",
		"workflow in ('digits', ":       "workflow in ('digits', 'clicks'",
		"order by metrics.au":           "order by metrics.auc",
		"order by metrics.auc ":         "order by metrics.auc desc",
		"user = 'ann' and params.bat":   "user = 'ann' and params.batch",
		"no such thing = and something": "",
		"run.`no such thing` = ":        "",
	} {
		completions, err := a.Complete(t.Context(), filter.ParseDraft(text), now, 5)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		if len(completions) > 0 {
			got = completions[0].Filter
		}
		if got != want {
			t.Errorf("%s: the first of %+v is %q, want %q", text, completions, got, want)
		}
	}
}
