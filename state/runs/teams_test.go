package runs

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/runs/filter"
)

// A view of some teams responds exactly like an index that has only their runs (A9). It therefore misses nothing, and
// reveals nothing about other teams. Repeat a seed with -run TestTeamViewEqualsIndexOfItsRuns/seed=N.
func TestTeamViewEqualsIndexOfItsRuns(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			teams := []rbac.Teams{{"north"}, {"north", "south"}, {"west"}, {"empty"}}[seed%4]
			var all, own []*weirv1.RunRecord
			for number := 1; number <= 20; number++ {
				record := randomRecord(random, number)
				all = append(all, record)
				if slices.Contains(teams, record.Run.Team) {
					own = append(own, record)
				}
			}
			shared, reference := open(t, "", newStore(t)), open(t, "", newStore(t))
			follow(t, shared, write(t, shared, Head{}, 7, all))
			follow(t, reference, write(t, reference, Head{}, 7, own))
			for range 40 {
				text, mlflow := randomFilter(random), random.IntN(2) == 0
				draft := text[:random.IntN(len(text)+1)]
				got, want := describeSearch(t, shared.For(teams), text, draft, mlflow), describeSearch(t, reference, text, draft, mlflow)
				if got != want {
					t.Fatalf("teams %v, filter %q, draft %q, MLflow %t:\n got %s\nwant %s", teams, text, draft, mlflow, got, want)
				}
			}
		})
	}
}

func pick(random *rand.Rand, choices ...string) string { return choices[random.IntN(len(choices))] }

// randomName returns a short or dotted name. Some names and some of their prefixes are specific to the team.
func randomName(random *rand.Rand, team string) string {
	return pick(random, "", "fit.", "fit.", "fit.best.", team+".") + pick(random, "auc", "loss", team)
}

func randomTeam(random *rand.Rand) string { return pick(random, "north", "south", "west") }

// randomRecord returns a run of a random team with random parameters, metrics, tags and an evaluated model.
func randomRecord(random *rand.Rand, number int) *weirv1.RunRecord {
	run := testRecord(number).Run
	run.Team, run.Inputs, run.Tags = randomTeam(random), map[string]string{}, map[string]string{}
	run.Logged = &weirv1.Logged{Metrics: map[string]*weirv1.LoggedMetric{}}
	run.Steps = []*weirv1.Step{{Name: "evaluate", Operator: "evaluate", Outputs: map[string]string{"report": "{}", "model_digest": pick(random, `"a"`, `"b"`)}}}
	for range 3 {
		run.Inputs[randomName(random, run.Team)] = fmt.Sprint(random.IntN(4))
		run.Tags[randomName(random, run.Team)] = fmt.Sprint(random.IntN(4))
		run.Logged.Metrics[randomName(random, run.Team)] = &weirv1.LoggedMetric{Value: float64(random.IntN(4))}
	}
	return &weirv1.RunRecord{Run: run}
}

func randomFilter(random *rand.Rand) string {
	field := func() string {
		return pick(random, "metrics.", "metrics.", "params.", "tags.") + randomName(random, randomTeam(random))
	}
	var conditions []string
	for range random.IntN(3) {
		conditions = append(conditions, field()+pick(random, " > 0", " = 1", " != 2", " is null", " is not null"))
	}
	return strings.Join(conditions, " and ") + " order by " + field() + pick(random, "", " desc")
}

// describeSearch returns the results of a filter, of the search for a model's evaluations, and of completing a draft.
func describeSearch(t *testing.T, a *Archive, text, draft string, mlflow bool) string {
	t.Helper()
	parsed, err := filter.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	evaluated := filter.Condition{Field: filter.EvaluatedModel, Operator: filter.Equal, Values: []filter.Value{{Text: "a", Quoted: true}}}
	var out strings.Builder
	for _, f := range []filter.Filter{parsed, {Conditions: []filter.Condition{evaluated}}} {
		page, err := a.List(t.Context(), Query{Filter: f, MLflow: mlflow, Limit: 5, Bytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		for _, run := range page.Runs {
			fmt.Fprint(&out, run.Number, " ")
		}
		fmt.Fprintf(&out, "of %d, unknown %v; ", page.Total, page.Unknown)
	}
	completions, err := a.Complete(t.Context(), filter.ParseDraft(draft), time.Time{}, 100)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range completions {
		if strings.HasPrefix(c.Text, string(filter.EvaluatedModel.Kind)) {
			t.Errorf("%q: suggested the internal field %s", draft, c.Text)
		}
	}
	return fmt.Sprint(&out, completions)
}
