package proposal

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model/boost"
)

func TestFindsEntities(t *testing.T) {
	attribute := func(entity int) int { return 20 + entity*entity%37 }
	adjacent := func(format string, visits int) func(*rand.Rand, int) string {
		return func(r *rand.Rand, i int) string {
			return fmt.Sprintf(format+",%d,%d,%.3f", i/visits, attribute(i/visits), 1990+i%visits, r.Float64())
		}
	}
	shuffled := func(r *rand.Rand, _ int) string {
		return fmt.Sprintf("s%d,%d,%d,%.3f", r.IntN(50), r.IntN(50), r.IntN(50), r.Float64())
	}
	for name, c := range map[string]struct {
		header   string
		record   func(*rand.Rand, int) string
		settings map[string]string
		group    string
		warns    bool
	}{
		"subjects in any order": {"Subject,a,b,y", shuffled, nil, "Subject", true},
		"a short panel":         {"nr,age,year,y", adjacent("%d", 6), nil, "nr", true},
		"pairs":                 {"eye_id,age,b,y", adjacent("e%d", 2), nil, "eye_id", true},
		"unnamed integers":      {"k,age,b,y", adjacent("%d", 6), nil, "k", true},
		"sorted by question": {"id,age,question,y", func(r *rand.Rand, i int) string {
			return fmt.Sprintf("%d,%d,%d,%.3f", i%25, attribute(i%25), i/25, r.Float64())
		}, nil, "id", true},
		"one label each": {"k,age,y", func(r *rand.Rand, _ int) string {
			k := r.IntN(30)
			return fmt.Sprintf("k%d,%d,%d", k, attribute(k), k%2)
		}, nil, "k", true},
		"time series":       {"city,size,year,y", adjacent("c%d", 30), nil, "", true},
		"a category":        {"shop_id,a,b,y", shuffled, nil, "", false},
		"a recommender":     {"user_id,item_id,b,y", adjacent("%d", 6), nil, "", false},
		"chosen categories": {"nr,age,year,y", adjacent("%d", 6), map[string]string{"split.categories": `["nr"]`}, "", true},
		"a chosen group":    {"nr,age,year,y", adjacent("%d", 6), map[string]string{"split.group": `"age"`}, "", false},
		"a sorted quantity": {"age,decade,y", func(r *rand.Rand, i int) string { return fmt.Sprintf("%d,%d,%.3f", i/10, i/100, r.Float64()) }, nil, "", false},
		"the only column":   {"patient,y", func(r *rand.Rand, i int) string { return fmt.Sprintf("p%d,%.3f", i/6, r.Float64()) }, nil, "", true},
		"missing ids": {"patient,x,y", func(r *rand.Rand, i int) string {
			return fmt.Sprintf("%s,%.3f,%.3f", strings.TrimPrefix(fmt.Sprint(i/6), "0"), r.Float64(), r.Float64())
		}, nil, "", true},
	} {
		p, err := Options{Label: "y", Settings: c.settings}.New("a.csv", inspect(t, c.header, c.record))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := p.WorkflowFor(Overrides{Name: "a", Settings: c.settings}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if p.Group != c.group || strings.Contains(strings.Join(p.Warnings, "\n"), "identify entities") != c.warns {
			t.Errorf("%s: got the group %q and the warnings %q", name, p.Group, p.Warnings)
		}
	}
}

func TestAdoptKeepsChosenColumns(t *testing.T) {
	profile := table(1000, numberColumn("x", 0), textColumn("note", 1000, 9), numberColumn("y", 0))
	for settings, wantTrees := range map[string]bool{"split.holdout": true, "split.categories": false, "split.ignore": false} {
		p, err := Options{Settings: map[string]string{settings: "[]"}}.New("a.csv", profile)
		if err != nil {
			t.Fatal(err)
		}
		p.Adopt(Leaderboard{
			Entries: []Entry{{Model: "linear", Loss: 2, Training: new(p.Training)}, {Model: "trees", Skipped: "lists"}},
			Reduced: []Entry{{Model: "trees", Loss: 1, Training: &Training{Trees: new(boost.Params)}, Without: []string{"words(note)"}}},
		})
		if (p.Training.Trees != nil) != wantTrees || (len(p.Ignore) == 1) != wantTrees || (len(p.Categories) == 0) != wantTrees {
			t.Errorf("%s: got %+v, ignoring %v", settings, p.Training, p.Ignore)
		}
	}
}
